---
kafka_node_file: /etc/kafka-node/kafka-node.toml
kafka_node_key_file: "{{ kafka_node_file | dirname }}/cluster.key"
kafka_node_downloads: /usr/local/src/kafka-node
kafka_node_package_is_file: "{{ kafka_node_package is search('[.](deb|rpm)$') }}"
kafka_node_archive: "{{ '' if kafka_node_kafka is match('https?://|[0-9]+[.][0-9]+[.][0-9]+$') else kafka_node_kafka }}"
kafka_node_release: "{{ kafka_node_downloads ~ '/' ~ kafka_node_archive | basename if kafka_node_archive else kafka_node_kafka }}"
# The packages with at least these versions. CentOS 7 has no Java 17; Debian 13 and EL10 have only later ones.
kafka_node_java_of_el10: "{{ 'java-21-openjdk-headless' if ansible_facts['distribution_major_version'] | int >= 10 else '' }}"
kafka_node_java_11: >-
  {{ 'default-jre-headless' if ansible_facts['os_family'] == 'Debian' else (kafka_node_java_of_el10 or 'java-11-openjdk-headless') }}
kafka_node_java_17: >-
  {{ ('openjdk-17-jre-headless' if ansible_facts['distribution_major_version'] | int in [11, 20, 22] else 'default-jre-headless')
     if ansible_facts['os_family'] == 'Debian'
     else ('' if ansible_facts['distribution_major_version'] | int == 7 else (kafka_node_java_of_el10 or 'java-17-openjdk-headless')) }}
kafka_node_leaving: >-
  {{ groups[kafka_node_group] | map('extract', hostvars) | selectattr('kafka_node_entry.leaves', 'defined')
     | selectattr('kafka_node_entry.leaves') | map(attribute='inventory_hostname') | list }}
kafka_node_staying: "{{ groups[kafka_node_group] | difference(kafka_node_leaving) | sort }}"
# A host that leaves may be dead.
kafka_node_has_all_hosts: "{{ kafka_node_staying is subset(ansible_play_batch) }}"
kafka_node_of_hosts: "{{ groups[kafka_node_group] | intersect(ansible_play_batch) | sort | map('extract', hostvars) | list }}"
kafka_node_name: "{{ kafka_node_entry.name | default(inventory_hostname) }}"
kafka_node_certs_path: "{{ [playbook_dir, kafka_node_certs | expanduser] | path_join }}"
kafka_node_bundle: "{{ kafka_node_config.security.bundle | default('/etc/kafka-node/certs/{node}') | replace('{node}', kafka_node_name) }}"
kafka_node_owner:
  user: kafka
  group: kafka
kafka_node_setup_arguments: >-
  {{ ['setup', '--json', '--yes'] + (['--kafka', kafka_node_release] if kafka_node_kafka else [])
     + (['--sha512', kafka_node_kafka_sha512] if kafka_node_kafka and kafka_node_kafka_sha512 else []) }}
kafka_node_missing_id: >-
  {{ (kafka_node_first_setup.stdout | default('{}', true) | from_json).steps | default([])
     | selectattr('what', 'match', '.cluster. id') | selectattr('state', 'eq', 'left') | list }}
# The refusals of kafka-node check that keep a file from the hosts. Others, such as a missing directory or a failed disk,
# must not: setup or the change itself may be their repair.
kafka_node_codes_of_settings:
  - setting-refused
  - configuration
  - jvm-refuses
  - heap-too-small
  - keystore-unset
  - plugin-class-missing
  - replicas-too-many
  - java
  - java-incomplete
  - jar-damaged
  - jar-denied
  - jar-not-permitted
  - kafka-home
  - metadata-log-moved
  - zookeeper-data-moved
  - controller-moved
  - directories-unsupported
  - identity-cluster
  - identity-broker
  - identity-myid
  - security-cancelled
# The refusals of kafka-node apply that can end without an operator.
kafka_node_codes_of_waiting:
  - cluster-unavailable
  - quorum-down
  - layout-unreadable
  - node-silent
  - node-not-examined
  - node-unresolved
  - broker-down
  - other-command
  - change-in-progress
  - upgrade-in-progress
  - roll-in-progress
  - moves-cancelling
  - moves-foreign
  - move-hindered
