//! The command of `kafka-node-directories.service`, as root on the machine of `download`.

use crate::download::requests_of;

/// A node after its setup. `as_unit` runs the command of the unit's file.
const NODE: &str = r#"chmod 755 /opt /mnt /run /etc /var/lib /var/cache; umask 022
    kafka-node setup --kafka kafka_2.13-4.3.0.tgz --yes >/dev/null
    install -D "$UNITS/kafka-node.service" /etc/systemd/system/kafka-node.service
    as_unit() { $(sed -n 's|^ExecStart=-/usr/bin/||p' "$UNITS/kafka-node-directories.service"); }
    is() { test "$(stat -c '%U:%G %a' $1)" = "$2"; }
    drop_in=/etc/kafka-node/conf.d/z.toml
"#;

fn on_node(script: &str) {
    requests_of(&format!("UNITS='{}/units'\n{NODE}\n{script}", env!("CARGO_MANIFEST_DIR")));
}

#[test]
fn a_user_who_is_unknown_at_the_boot_gets_the_directories_at_the_start() {
    on_node(
        r#"rm -r /run/kafka-node /var/cache/kafka-node
        cp /etc/passwd with-kafka; sed -i /^kafka:/d /etc/passwd
        systemd-tmpfiles --create --boot "$UNITS/kafka-node.tmpfiles" || :
        as_unit 2>said || :; grep -q 'the user kafka is unknown' said; test ! -e /run/kafka-node
        cp with-kafka /etc/passwd; usermod --gid users kafka
        kafka-node check >said || :; cat said; test -z "$(grep -E '_dir /(run|var/cache)/kafka-node' said)"
        as_unit; is /run/kafka-node 'kafka:kafka 755'; is /var/cache/kafka-node 'kafka:kafka 750'"#,
    );
}

#[test]
fn configured_directories_are_created_except_the_state_and_those_that_others_could_redirect() {
    on_node(
        r#"install -d -o kafka /mnt/own; echo 'none /mnt/late tmpfs nofail 0 0' >/etc/fstab; mkdir /mnt/late
        printf '%s\n' "paths.runtime_dir = '/run/a/b'" "paths.state_dir = '/mnt/state'" \
            "paths.cache_dir = '/mnt/own/cache'" "paths.log_dir = '/mnt/late/log'" 'log.files = true' >$drop_in
        chown kafka $drop_in; as_unit; test ! -e /run/a
        chown root $drop_in; as_unit; is /run/a 'root:root 755'; is /run/a/b 'kafka:kafka 755'
        test ! -e /mnt/state; test ! -e /mnt/own/cache; test ! -e /mnt/late/log"#,
    );
}

#[test]
fn a_directory_with_files_or_another_owner_stays_as_it_is() {
    on_node(
        r#"chown nobody /run/kafka-node; chown root:root /var/cache/kafka-node /var/lib/kafka-node
        touch /var/lib/kafka-node/file; as_unit
        is /run/kafka-node 'nobody:kafka 755'; is /var/lib/kafka-node 'root:root 750'
        is /var/cache/kafka-node 'kafka:kafka 750'"#,
    );
}
