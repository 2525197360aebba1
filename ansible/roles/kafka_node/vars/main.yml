---
kafka_node_file: /etc/kafka-node/kafka-node.toml
kafka_node_downloads: /usr/local/src/kafka-node
kafka_node_package_is_file: "{{ kafka_node_package is search('[.](deb|rpm)$') }}"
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
