---
argument_specs:
  main:
    short_description: Installs, configures and starts a Kafka cluster under kafka-node
    options:
      kafka_node_id:
        description: For each host, the id of its [[node]]. A service does not start on data that has another id.
        type: int
        required: true
      kafka_node_entry:
        description: For each host, more keys of its [[node]]. The key name defaults to the name in the inventory.
        type: dict
      kafka_node_config:
        description: The tables of kafka-node.toml, except for the nodes. It must be the same for all hosts.
        type: dict
        default: {}
      kafka_node_certs:
        description: A directory on the control machine for the CA and the bundles. It secures the cluster.
        type: str
        default: ""
      kafka_node_plaintext:
        description: Make a new cluster without kafka_node_certs. Any host that reaches it can read and change all records.
        type: bool
        default: false
      kafka_node_package:
        description: A .deb or .rpm on the control machine, or the name of the package in a repository of the hosts.
        type: str
        default: kafka-node
      kafka_node_java_package:
        description: The package with Java, or "" for none. Kafka 4 needs Java 17 or later.
        type: str
      kafka_node_kafka:
        description: A version or URL of Kafka that the hosts download, an archive on the control machine, or "" if the hosts have Kafka already.
        type: str
        default: ""
      kafka_node_kafka_sha512:
        description: The SHA-512 of that archive, from Kafka's download page. A download is checked without it too.
        type: str
        default: ""
      kafka_node_group:
        description: The group of the inventory that has all hosts of this cluster.
        type: str
        default: kafka
      kafka_node_start_limit:
        description: How long to wait until a node is healthy after its start.
        type: str
        default: 15m
      kafka_node_allow_irreversible:
        description: Apply also what cannot be undone, such as a shorter retention. Set it for one run, not in the inventory.
        type: bool
        default: false
      kafka_node_allow_unchecked:
        description: Apply also settings that Kafka could not check.
        type: bool
        default: false
