---
# systemctl would wait for the quorum, and Ansible starts only a few hosts at a time.
- name: Enable and start the service
  ansible.builtin.systemd:
    name: kafka-node
    enabled: true
    state: started
    no_block: true
  # On a node that has left, it would exit at once.
  when: not ansible_check_mode and inventory_hostname in kafka_node_staying

- name: Apply the configuration, and check the cluster
  vars:
    running: >-
      {{ kafka_node_of_hosts | selectattr('kafka_node_runs', 'defined') | selectattr('kafka_node_runs')
         | map(attribute='inventory_hostname') | list }}
    is_started: "{{ not ansible_check_mode and inventory_hostname in kafka_node_staying and not kafka_node_runs | bool }}"
    # kafka-node needs the file of every host.
    applies: "{{ kafka_node_has_all_hosts | bool and inventory_hostname == kafka_node_staying | first }}"
  block:
    - name: Wait until a new cluster is healthy
      ansible.builtin.command: kafka-node status --wait {{ kafka_node_start_limit }}
      changed_when: false
      when: is_started | bool and running | length == 0

    # It needs the supervisors of all nodes, also of those that were just started.
    - name: Wait until kafka-node accepts the configuration
      ansible.builtin.command: kafka-node apply --dry-run --json
      changed_when: false
      register: kafka_node_accepted
      vars:
        refusals: "{{ (kafka_node_accepted.stdout | default('{}', true) | from_json).refusals | default([]) }}"
      until: kafka_node_accepted.rc in [0, 78] or refusals | rejectattr('code', 'in', kafka_node_codes_of_waiting) | list | length > 0
      retries: 12
      delay: 5
      ignore_errors: true
      when: not ansible_check_mode and applies | bool

    # Only the whole cluster can judge some edits, such as of a static quorum. A node would load them at its next boot.
    - name: Put the former configuration back after a refusal
      ansible.builtin.copy:
        content: "{{ kafka_node_former.content | b64decode | string }}"
        dest: "{{ kafka_node_file }}"
        owner: root
        group: "{{ kafka_node_owner.group }}"
        mode: "0640"
      diff: false
      no_log: true
      vars:
        answer: "{{ hostvars[kafka_node_staying | first].kafka_node_accepted.stdout | default('{}', true) | from_json }}"
      when:
        - kafka_node_former.content is defined
        - answer.refusals | default([]) | rejectattr('code', 'in', kafka_node_codes_of_waiting) | list | length > 0

    - name: Stop unless kafka-node accepts the configuration
      ansible.builtin.assert:
        that: kafka_node_accepted.rc == 0
        fail_msg: "{{ kafka_node_accepted.stderr }} {{ kafka_node_accepted.stdout }}"
        quiet: true
      when: not ansible_check_mode and applies | bool

    - name: Stop before steps that cannot be undone
      ansible.builtin.assert:
        that: not (kafka_node_accepted.stdout | from_json).irreversible | default([])
        fail_msg: >-
          This cannot be undone: {{ (kafka_node_accepted.stdout | from_json).irreversible | default([]) | join('; ') }}.
          The hosts have this configuration already, and load it at their next boot. Undo the edit and run the role
          again, or run it with --extra-vars kafka_node_allow_irreversible=true.
        quiet: true
      when: not ansible_check_mode and applies | bool and not kafka_node_allow_irreversible | bool

    - name: Let kafka-node apply the configuration
      ansible.builtin.command: >-
        kafka-node apply --yes --json {{ '--allow-irreversible' if kafka_node_allow_irreversible | bool else '--reversible' }}
        {{ '--allow-unchecked' if kafka_node_allow_unchecked | bool else '' }}
      register: kafka_node_applied
      changed_when: kafka_node_applied.rc == 0 and (kafka_node_applied.stdout | from_json).changed
      when: not ansible_check_mode and applies | bool

    # With --check, the hosts still have their old file and package.
    - name: Ask kafka-node what it would apply
      ansible.builtin.command: kafka-node apply --dry-run --json
      check_mode: false
      register: kafka_node_pending
      changed_when: kafka_node_pending.rc == 0 and (kafka_node_pending.stdout | from_json).steps | length > 0
      when:
        - ansible_check_mode and applies | bool
        - kafka_node_staying is subset(running)

    # A new quorum member can be healthy only when it has its vote.
    - name: Wait until the nodes that were started in a running cluster are healthy
      ansible.builtin.command: kafka-node status --wait {{ kafka_node_start_limit }}
      changed_when: false
      when: is_started | bool and running | length > 0

    - name: Write and read records through every broker
      ansible.builtin.command: kafka-node verify
      changed_when: false
      when: not ansible_check_mode and applies | bool
