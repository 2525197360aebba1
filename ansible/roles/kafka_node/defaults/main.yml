---
# meta/argument_specs.yml describes these variables.
kafka_node_package: kafka-node
kafka_node_java_package: "{{ kafka_node_java_17 if kafka_node_kafka | basename is match('(kafka_[0-9.]+-)?[4-9][.]') else kafka_node_java_11 }}"
kafka_node_kafka: ""
kafka_node_kafka_sha512: ""
kafka_node_group: kafka
kafka_node_config: {}
kafka_node_certs: ""
kafka_node_plaintext: false
kafka_node_start_limit: 15m
kafka_node_allow_irreversible: false
kafka_node_allow_unchecked: false
