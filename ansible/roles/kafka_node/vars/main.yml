---
kafka_node_file: /etc/kafka-node/kafka-node.toml
# A copy of the file as it was last applied. With it, the next run finishes a change that was interrupted.
kafka_node_applied: /etc/kafka-node/kafka-node.toml.applied
kafka_node_downloads: /usr/local/src/kafka-node
kafka_node_package_is_file: "{{ kafka_node_package is search('[.](deb|rpm)$') }}"
kafka_node_has_all_hosts: "{{ groups[kafka_node_group] is subset(ansible_play_batch) }}"
kafka_node_of_hosts: "{{ groups[kafka_node_group] | intersect(ansible_play_batch) | sort | map('extract', hostvars) | list }}"
