---
# Beside the real file, so that it has the same conf.d.
- name: Write a draft of the configuration
  ansible.builtin.template:
    src: kafka-node.toml.j2
    dest: "{{ kafka_node_file }}.draft"
    mode: "0600"
  diff: false
  changed_when: false

- name: Ask kafka-node what could not be undone
  ansible.builtin.command: kafka-node --config {{ kafka_node_file }}.draft apply preview
  register: kafka_node_preview
  changed_when: false
  failed_when: false

- name: Remove the draft
  ansible.builtin.file:
    path: "{{ kafka_node_file }}.draft"
    state: absent
  changed_when: false

# 2: kafka-node 0.3.0 has no preview.
# 69: no broker runs, and the change may be the repair. 78: the file is invalid, which the next task reports.
- name: Stop before a change that cannot be undone
  ansible.builtin.assert:
    that: kafka_node_preview.rc in [0, 2, 69, 78]
    fail_msg: >-
      No host got the new configuration.
      {{ kafka_node_preview.stdout ~ kafka_node_preview.stderr }}.
      To apply it nevertheless, run the role with --extra-vars kafka_node_allow_irreversible=true.
    quiet: true
