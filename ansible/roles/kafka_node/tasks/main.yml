---
# There are no handlers: they would restart all hosts at once, and without the safety check.
- name: Run the cluster
  # After a failure on one host, no other host may go on to a restart.
  any_errors_fatal: true
  block:
    - name: Check the inventory
      ansible.builtin.assert:
        that:
          - inventory_hostname in groups[kafka_node_group] | default([])
          - groups[kafka_node_group] | map('extract', hostvars) | selectattr('kafka_node_id', 'undefined') | list | length == 0
        fail_msg: Each host must be in the group {{ kafka_node_group }}, and have its kafka_node_id in the inventory.
        quiet: true

    - name: Install the packages
      ansible.builtin.import_tasks: install.yml

    - name: Look whether kafka-node is installed
      ansible.builtin.stat:
        path: /usr/bin/kafka-node
        get_checksum: false
      register: kafka_node_program

    # With --check, an empty host has no kafka-node yet.
    - name: Configure the node
      ansible.builtin.import_tasks: configure.yml
      when: kafka_node_program.stat.exists

    - name: Start the node, and apply changes
      ansible.builtin.import_tasks: apply.yml
      when: kafka_node_program.stat.exists
