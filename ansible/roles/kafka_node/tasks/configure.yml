---
- name: Look whether the node runs
  ansible.builtin.systemd:
    name: kafka-node
  register: kafka_node_unit

- name: Remember that, and the checksum of the configuration
  ansible.builtin.set_fact:
    kafka_node_runs: "{{ kafka_node_unit.status.MainPID | int > 0 }}"
    kafka_node_digest: "{{ lookup('ansible.builtin.template', 'kafka-node.toml.j2', **verbatim) | hash('sha1') }}"
  vars:
    # Without the option, lists get other quotes than in the file. Later releases do not need it, and warn about it.
    verbatim: "{{ {'convert_data': false} if ansible_version.full is version('2.19', '<') else {} }}"

- name: Read the checksum of the file on the host
  ansible.builtin.stat:
    path: "{{ kafka_node_file }}"
    follow: true
  register: kafka_node_present

# After a migration, kafka-node setup has written it.
- name: Read the id of the cluster in that file
  ansible.builtin.command:
    argv:
      - awk
      - >-
        { sub(/#.*/, ""); gsub(/[ \t\r"\047]/, "") }
        /^\[/ { table = $0 }
        table == "[cluster]" && sub(/^id=/, "") || table == "" && (sub(/^cluster\.id=/, "") || sub(/^cluster=[{](.*,)?id=/, ""))
        { sub(/[,}].*/, ""); print }
      - "{{ kafka_node_file }}"
  register: kafka_node_cluster
  changed_when: false
  check_mode: false
  when: kafka_node_present.stat.exists

- name: Check that a KRaft cluster keeps its id
  ansible.builtin.assert:
    that: kafka_node_cluster.stdout | default('') in ['', kafka_node_config.cluster.id | default('') | string]
    fail_msg: >-
      This cluster uses KRaft. Set cluster: {id: '{{ kafka_node_cluster.stdout | default('') }}'} in kafka_node_config.
      After a migration, also remove ZooKeeper's roles and settings from the inventory: see zookeeper-to-kraft.md.
      For a new cluster on these hosts, first remove their data and {{ kafka_node_file }}.
    quiet: true

- name: Check that the id is not that of the example
  ansible.builtin.assert:
    that: kafka_node_config.cluster.id | default('') != '<your id>'
    fail_msg: "Give the cluster its own id in kafka_node_config: openssl rand -base64 16 | tr +/ AB | tr -d ="
    quiet: true

# The file of the package has only comments.
- name: Look whether the file on the host describes a cluster
  ansible.builtin.command:
    argv: [grep, --quiet, --extended-regexp, '^\s*(\[\[\s*node\s*\]\]|node\s*=)', "{{ kafka_node_file }}"]
  register: kafka_node_described
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that a new cluster is secured, or open on purpose
  ansible.builtin.assert:
    that: >-
      kafka_node_certs | length > 0 or kafka_node_plaintext | bool or kafka_node_config.security.enabled is defined
      or kafka_node_of_hosts | selectattr('kafka_node_runs') | list | length > 0
      or 0 in kafka_node_of_hosts | map(attribute='kafka_node_described.rc')
    fail_msg: >-
      No host of this run has a cluster yet. For TLS, logins and ACLs, set kafka_node_certs to a directory of the control
      machine. For an open cluster, which any host can read and change, set kafka_node_plaintext: true.
    quiet: true

- name: Check that the cluster is not both
  ansible.builtin.assert:
    that: kafka_node_certs | length == 0 or not kafka_node_plaintext | bool
    fail_msg: kafka_node_certs secures the cluster. Remove either that or kafka_node_plaintext.
    quiet: true

- name: Check that all hosts get the same configuration
  ansible.builtin.assert:
    that: kafka_node_of_hosts | map(attribute='kafka_node_digest') | unique | length == 1
    fail_msg: kafka_node_config differs between hosts. Put the keys of one host into its kafka_node_entry.
    quiet: true

- name: Check that a change reaches all hosts together
  ansible.builtin.assert:
    that: kafka_node_has_all_hosts | bool or kafka_node_present.stat.checksum | default('') == kafka_node_digest
    fail_msg: The configuration has changed. Run the role on all hosts of {{ kafka_node_group }}, without --limit and serial.
    quiet: true
  when: kafka_node_runs | bool

- name: Give all hosts the same key for orders
  ansible.builtin.import_tasks: key.yml

- name: Make and copy the certificates and passwords
  ansible.builtin.import_tasks: bundles.yml
  when: kafka_node_certs | length > 0

# A node loads the file at its next boot, so the question comes before any host has it.
- name: Check that Kafka accepts the change, and that it can be undone
  ansible.builtin.import_tasks: draft.yml
  when: not ansible_check_mode and kafka_node_present.stat.checksum | default('') != kafka_node_digest

- name: Remember the configuration of a node that runs
  ansible.builtin.slurp:
    src: "{{ kafka_node_file }}"
  register: kafka_node_former
  no_log: true
  when: kafka_node_runs | bool and kafka_node_present.stat.checksum | default(kafka_node_digest) != kafka_node_digest

- name: Write the configuration
  ansible.builtin.template:
    src: kafka-node.toml.j2
    dest: "{{ kafka_node_file }}"
    owner: root
    group: "{{ kafka_node_owner.group }}"
    mode: "0640"
  # It may contain passwords.
  diff: false

- name: Prepare directories, Kafka and the firewall
  ansible.builtin.command:
    argv: "{{ ['kafka-node'] + kafka_node_setup_arguments }}"
  register: kafka_node_setup
  changed_when: kafka_node_setup.rc == 0 and 'change' in (kafka_node_setup.stdout | from_json).steps | map(attribute='state')
  when: not ansible_check_mode

# In a running cluster that has migrated, a node learns the id from the others.
- name: Check that a new cluster with Kafka 4 has an id
  ansible.builtin.assert:
    that: missing | length == 0 or kafka_node_of_hosts | selectattr('kafka_node_runs') | list | length > 0
    fail_msg: >-
      Kafka 4 needs cluster.id in kafka_node_config: {{ missing | map(attribute='words') | join }}
      {{ missing | map(attribute='deeds') | flatten | join }}
    quiet: true
  vars:
    missing: >-
      {{ (kafka_node_setup.stdout | from_json).steps | selectattr('what', 'match', '.cluster. id') | selectattr('state', 'ne', 'already') | list }}
  when: not ansible_check_mode and kafka_node_has_all_hosts | bool
