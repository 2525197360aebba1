---
- name: Install Java
  ansible.builtin.package:
    name: "{{ kafka_node_java_package }}"
  when: kafka_node_java_package | length > 0

- name: Create the directory for the package and the archive
  ansible.builtin.file:
    path: "{{ kafka_node_downloads }}"
    state: directory
    mode: "0755"

- name: Copy the package and the archive
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: "{{ kafka_node_downloads }}/{{ item | basename }}"
    mode: "0644"
  loop: "{{ [kafka_node_package if kafka_node_package_is_file | bool else '', kafka_node_archive] | select | list }}"
  register: kafka_node_copied

# A new package replaces the running supervisor in place, and restarts no JVM.
- name: Install kafka-node from the file
  when:
    - kafka_node_package_is_file | bool
    - not (ansible_check_mode and kafka_node_copied is changed)
  block:
    - name: Install the .deb
      ansible.builtin.apt:
        deb: "{{ kafka_node_downloads }}/{{ kafka_node_package | basename }}"
      when: kafka_node_package.endswith('.deb')

    - name: Install the .rpm
      ansible.builtin.package:
        name: "{{ kafka_node_downloads }}/{{ kafka_node_package | basename }}"
        state: present
        disable_gpg_check: true
      when: kafka_node_package.endswith('.rpm')

- name: Install kafka-node from a repository
  ansible.builtin.package:
    name: "{{ kafka_node_package }}"
    state: present
  when: not kafka_node_package_is_file | bool
