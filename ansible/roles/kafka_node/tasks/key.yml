---
# The hosts keep the key, so the control machine has nothing to store. No key is ever replaced here.
- name: Look for the key on the host
  ansible.builtin.stat:
    path: "{{ kafka_node_key_file }}"
    follow: true
    checksum_algorithm: sha256
  register: kafka_node_key
  no_log: true

- name: Remember the hosts that have a key
  ansible.builtin.set_fact:
    kafka_node_key_holders: "{{ kafka_node_of_hosts | selectattr('kafka_node_key.stat.exists') | map(attribute='inventory_hostname') | list }}"

- name: Check that those have the same one
  ansible.builtin.assert:
    that: kafka_node_key_holders | map('extract', hostvars) | map(attribute='kafka_node_key.stat.checksum') | unique | list | length <= 1
    fail_msg: >-
      {{ kafka_node_key_file }} differs between {{ kafka_node_key_holders | join(', ') }}.
      Remove the wrong ones, and the next run copies the one that is left.
    quiet: true

# A host outside this run may have a key already.
- name: Make a key for a cluster that has none
  ansible.builtin.copy:
    content: "{{ lookup('ansible.builtin.password', '/dev/null', length=43, chars=['ascii_letters', 'digits']) }}\n"
    dest: "{{ kafka_node_key_file }}"
    mode: "0600"
    force: false
  no_log: true
  diff: false
  when: kafka_node_key_holders | length == 0 and kafka_node_has_all_hosts | bool and inventory_hostname == ansible_play_batch | first

- name: Copy the key to the hosts that lack it
  vars:
    source: "{{ (kafka_node_key_holders + ansible_play_batch) | first }}"
  when: kafka_node_key_holders | length > 0 or (kafka_node_has_all_hosts | bool and not ansible_check_mode)
  block:
    - name: Read the key of one host
      ansible.builtin.slurp:
        src: "{{ kafka_node_key_file }}"
      register: kafka_node_key_text
      no_log: true
      when: inventory_hostname == source

    - name: Write the key
      ansible.builtin.copy:
        content: "{{ hostvars[source].kafka_node_key_text.content | b64decode }}"
        dest: "{{ kafka_node_key_file }}"
        mode: "0600"
        force: false
      no_log: true
      diff: false
      when: inventory_hostname != source and not kafka_node_key.stat.exists

    - name: Let the service read the key
      ansible.builtin.file:
        path: "{{ kafka_node_key_file }}"
        owner: root
        group: "{{ kafka_node_owner.group }}"
        mode: "0640"
      when: kafka_node_key.stat.exists or not ansible_check_mode
