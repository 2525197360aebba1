---
galaxy_info:
  role_name: kafka_node
  namespace: kafka_node
  author: The kafka-node developers
  description: Installs, configures and starts a Kafka cluster under kafka-node
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [all]
    - name: Ubuntu
      versions: [all]
    - name: EL
      versions: [all]
dependencies: []
