---
- name: Run a Kafka cluster with kafka-node
  hosts: kafka
  become: true
  roles:
    - kafka_node
