---
# Beside the real file, so that it has the same conf.d, and the node name and the Java of the service.
- name: Write a draft of the configuration
  ansible.builtin.template:
    src: kafka-node.toml.j2
    dest: "{{ kafka_node_file }}.draft"
    mode: "0600"
  diff: false
  changed_when: false

- name: Let Kafka check the draft
  ansible.builtin.command: kafka-node --config {{ kafka_node_file }}.draft check --json
  register: kafka_node_first_check
  changed_when: false
  failed_when: false

# 78: the draft may only lack the id of the cluster. If it is invalid, setup changes nothing.
- name: Set up a host that has no Kafka to ask yet
  ansible.builtin.command:
    argv: "{{ ['kafka-node', '--config', kafka_node_file ~ '.draft'] + kafka_node_setup_arguments }}"
  register: kafka_node_first_setup
  changed_when: kafka_node_first_setup.rc == 0 and 'change' in (kafka_node_first_setup.stdout | from_json).steps | map(attribute='state')
  failed_when: false
  when: >-
    kafka_node_first_check.rc == 78
    or 'kafka-home' in (kafka_node_first_check.stdout | default('{}', true) | from_json).findings | default([]) | map(attribute='code')

- name: Let the new Kafka check the draft
  ansible.builtin.command: kafka-node --config {{ kafka_node_file }}.draft check --json
  register: kafka_node_second_check
  changed_when: false
  failed_when: false
  when: kafka_node_first_setup is not skipped and kafka_node_first_setup.rc == 0

- name: Ask kafka-node what could not be undone
  ansible.builtin.command: kafka-node --config {{ kafka_node_file }}.draft apply preview
  register: kafka_node_preview
  changed_when: false
  failed_when: false
  when: kafka_node_runs | bool and not kafka_node_allow_irreversible | bool

- name: Remove the draft
  ansible.builtin.file:
    path: "{{ kafka_node_file }}.draft"
    state: absent
  changed_when: false

- name: Stop before an invalid configuration, or after a failed setup
  ansible.builtin.assert:
    that: kafka_node_first_setup.rc | default(0) == 0
    fail_msg: >-
      No host got the new configuration.
      {{ kafka_node_first_setup.stderr | default('') }} {{ kafka_node_first_setup.stdout | default('') }}
    quiet: true

- name: Stop before a new cluster with Kafka 4 that has no id
  ansible.builtin.assert:
    that: kafka_node_missing_id | length == 0 or kafka_node_of_hosts | selectattr('kafka_node_runs') | list | length > 0
    fail_msg: "Kafka 4 needs cluster.id in kafka_node_config: {{ kafka_node_missing_id | map(attribute='words') | join }}"
    quiet: true
  when: kafka_node_has_all_hosts | bool

- name: Stop before a configuration that Kafka refuses
  ansible.builtin.assert:
    that: check.rc in [0, 1] and refusals | length == 0
    fail_msg: >-
      No host got the new configuration.
      {% for it in refusals %}{{ it.code }}: {{ [it.text, it.remedy] | select | join('; ') }}. {% endfor %}{{ check.stderr }}
    quiet: true
  vars:
    check: "{{ kafka_node_second_check if kafka_node_second_check.rc is defined else kafka_node_first_check }}"
    refusals: >-
      {{ (check.stdout | default('{}', true) | from_json).findings | default([])
         | selectattr('weight', 'eq', 'refuse') | selectattr('code', 'in', kafka_node_codes_of_settings) | list }}
  # A new node of a cluster that has migrated learns the id at its start. Until then only the other hosts can check.
  when: kafka_node_missing_id | length == 0

# 69: no broker runs, and the change may be the repair.
- name: Stop before a change that cannot be undone
  ansible.builtin.assert:
    that: kafka_node_preview.rc in [0, 69]
    fail_msg: >-
      No host got the new configuration.
      {{ kafka_node_preview.stdout ~ kafka_node_preview.stderr }}.
      To apply it nevertheless, run the role with --extra-vars kafka_node_allow_irreversible=true.
    quiet: true
  when: kafka_node_preview is not skipped
