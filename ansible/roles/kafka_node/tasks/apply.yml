---
# systemctl would wait for the quorum, and Ansible starts only a few hosts at a time.
- name: Enable and start the service
  ansible.builtin.systemd:
    name: kafka-node
    enabled: true
    state: started
    no_block: true

- name: Compare the configuration with the one that was last applied
  ansible.builtin.command: diff {{ kafka_node_applied }} {{ kafka_node_file }}
  register: kafka_node_changes
  changed_when: false
  failed_when: false
  no_log: true

- name: Compare it with the running JVMs
  ansible.builtin.command: kafka-node plan --diff
  register: kafka_node_plan
  changed_when: false
  failed_when: false
  when: kafka_node_runs | bool and kafka_node_changes.rc != 0

- name: Decide what this node needs
  ansible.builtin.set_fact:
    # plan --diff does not compare the environment of the JVMs.
    kafka_node_needs: >-
      {{ 'nothing' if kafka_node_plan.rc is undefined
         else 'restart' if kafka_node_plan.rc != 0 or 'environment' in kafka_node_changes.stdout
         else 'reload' }}

- name: Apply the change to one node after the other, and check the cluster
  vars:
    needs: "{{ kafka_node_of_hosts | map(attribute='kafka_node_needs') | reject('eq', 'nothing') | list }}"
    verb: "{{ 'restart' if 'restart' in needs else 'reload' }}"
    is_first: "{{ inventory_hostname == kafka_node_of_hosts[0].inventory_hostname }}"
  block:
    - name: Check that the restart has the file of every host
      ansible.builtin.assert:
        that: kafka_node_has_all_hosts | bool
        fail_msg: A change is not applied yet. Run the role on all hosts of {{ kafka_node_group }}, without --limit and serial.
        quiet: true
      when: needs | length > 0

    # It needs the supervisors of all nodes, also of those that were just started.
    - name: Wait until kafka-node accepts the change
      ansible.builtin.command: kafka-node roll {{ verb }} --dry-run
      changed_when: false
      register: kafka_node_accepted
      until: kafka_node_accepted.rc == 0
      retries: 12
      delay: 5
      when: is_first | bool and needs | length > 0

    - name: Let kafka-node restart or reload the nodes
      ansible.builtin.command: kafka-node roll {{ verb }} --because Ansible
      changed_when: true
      when: is_first | bool and needs | length > 0

    - name: Remember the configuration as applied
      ansible.builtin.copy:
        src: "{{ kafka_node_file }}"
        dest: "{{ kafka_node_applied }}"
        remote_src: true
        mode: "0600"
      diff: false

    - name: Wait until the nodes that were started are healthy
      ansible.builtin.command: kafka-node status --wait {{ kafka_node_start_limit }}
      changed_when: false
      when: not kafka_node_runs | bool

    - name: Write and read records through every broker
      ansible.builtin.command: kafka-node verify
      changed_when: false
      when: is_first | bool and kafka_node_has_all_hosts | bool
