//! What a command in a shell takes from the environment files of the units.

use crate::download::requests_of;

/// Three Javas. `says WORDS COMMAND` expects the words in the output of the command.
const MACHINE: &str = r#"kafka-node setup --kafka kafka_2.13-4.3.0.tgz --yes >/dev/null
    unset KAFKA_NODE_NAME; chmod 755 /etc /mnt; mkdir /etc/default; mount -t tmpfs tmpfs /usr/lib/jvm
    env=/etc/default/kafka-node; main=/etc/kafka-node/kafka-node.toml; echo KAFKA_NODE_NAME=localhost >$env
    for java in /mnt/unit /mnt/shell /usr/lib/jvm/a; do
        install -D /bin/true $java/bin/java; echo 'JAVA_VERSION="17.0.1"' >$java/release
    done
    says() { words=$1; shift; "$@" >said 2>&1 || :; grep -qF -- "$words" said || { cat said; echo "$*: no $words"; false; }; }
"#;

fn on_machine(script: &str) {
    requests_of(&format!("{MACHINE}\n{script}"));
}

#[test]
fn a_command_judges_the_java_of_the_service() {
    on_machine(
        r#"export JAVA_HOME=/mnt/shell; says /mnt/shell/bin kafka-node plan
        mkdir -p /run/systemd/system /etc/systemd/system/kafka-node.service.d
        says /mnt/shell/bin kafka-node plan; echo '[Service]' >/etc/systemd/system/kafka-node.service
        says /usr/lib/jvm/a/bin kafka-node plan; says "does not see this shell's JAVA_HOME" kafka-node plan
        printf '[Service]\nEnvironment=JAVA_HOME=/mnt/shell\n' >/etc/systemd/system/kafka-node.service.d/a.conf
        says /mnt/shell/bin kafka-node plan
        mv /etc/systemd/system/kafka-node.service.d /run/systemd/system/service.d; says /mnt/shell/bin kafka-node plan
        printf '# M\374nchen\r\nJAVA_HOME="/mnt"/unit\r\n' >>$env; says /mnt/unit/bin kafka-node plan"#,
    );
}

#[test]
fn the_files_count_only_for_the_configuration_of_the_service_and_its_drafts() {
    on_machine(
        r#"echo JAVA_HOME=/mnt/unit >>$env; cp $main $main.draft; cp $main /mnt/other.toml
        says /mnt/unit/bin kafka-node --config $main.draft plan
        says /mnt/unit/bin env -C /etc/kafka-node kafka-node --config kafka-node.toml plan
        kafka-node sweep --now
        says 'named "x"' kafka-node --node x plan; says 'named "x"' env KAFKA_NODE_NAME=x kafka-node plan
        says /usr/lib/jvm/a/bin kafka-node --config /mnt/other.toml --node localhost plan
        sed 's/"localhost"/"b"/' $main >/mnt/named.toml
        says "this machine's host name" env KAFKA_NODE_CONFIG=/mnt/named.toml kafka-node plan
        rm $main; echo KAFKA_NODE_CONFIG=/mnt/other.toml >>$env; says /mnt/unit/bin kafka-node plan"#,
    );
}

/// A single node with the address `localhost` would need no name.
#[test]
fn a_line_or_a_file_without_effect_is_named() {
    on_machine(
        r#"sed -i 's/"localhost"/"b"/' $main
        printf '\357\273\277KAFKA_NODE_NAME=localhost\n' >$env; says 'without a byte order mark' kafka-node status
        echo 'export KAFKA_NODE_NAME=localhost' >$env; says 'remove the word export' kafka-node status
        chmod 600 $env; chmod 755 .
        says "$env was not read" setpriv --reuid=65534 --regid=65534 --clear-groups kafka-node status"#,
    );
}
