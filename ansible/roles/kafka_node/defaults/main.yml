---
# meta/argument_specs.yml describes these variables.
kafka_node_package: kafka-node
kafka_node_java_package: "{{ 'default-jre-headless' if ansible_facts['os_family'] == 'Debian' else 'java-11-openjdk-headless' }}"
kafka_node_kafka: ""
kafka_node_kafka_sha512: ""
kafka_node_group: kafka
kafka_node_config: {}
kafka_node_certs: ""
kafka_node_start_limit: 15m
kafka_node_allow_irreversible: false
