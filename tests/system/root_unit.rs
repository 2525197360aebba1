//! The command of the root unit with the real programs, on the machine of `download`: what it does for a request, and
//! what it leaves alone.

use crate::download::requests_of;

/// A node with Kafka 4.3.0 and one data directory. `asks REQUEST WORDS` expects the words in the reply, and
/// `leaves VERSION WORDS` expects them as the reason why nothing is done.
const NODE: &str = r#"chmod 755 /opt /mnt; kafka-node setup --kafka kafka_2.13-4.3.0.tgz --yes >/dev/null
    drop_in=/etc/kafka-node/conf.d/z.toml
    dirs() { echo "kafka.log_dirs = ['/mnt/kafka', '$1']" >$drop_in; }
    asks() { echo "$1" | kafka-node setup-unit >reply || :; echo "$1, expected $2:"; cat reply; grep -qF -- "$2" reply; }
    picture() { find /opt /mnt /etc /var/lib -printf '%p %u %g %m %l\n' | sort; }
    leaves() {
        picture >before; asks "list${1:+ $1}" "$2"; test -z "$(grep steps reply)"
        asks "run${1:+ $1}" '{'; picture | diff before -
    }
    disk() { mkdir -p $1; mount -t tmpfs -o mode=755 tmpfs $1; }
    is() { test "$(stat -c '%U:%G %a' $1)" = "$2"; }
"#;

fn requests_on_node(script: &str) -> Vec<String> {
    requests_of(&format!("{NODE}\n{script}"))
}

#[test]
fn a_new_directory_is_listed_and_then_created() {
    requests_on_node(
        r#"leaves '' '"setup":{}'
        disk /mnt/two; dirs /mnt/two/a/b; asks list '"steps":["create /mnt/two/a/b"],"provides_files":true'
        grep -qF '"directories":["/mnt/two/a/b"]' reply
        asks 'run 4.3.0' '"setup":{}'; test ! -e /mnt/two/a
        asks run '"setup":{}'; is /mnt/two/a/b 'kafka:kafka 750'; is /mnt/two/a 'root:root 755'
        leaves '' '"setup":{}'
        disk /mnt/three; mkdir /mnt/three/lost+found; dirs /mnt/three; asks list 'give the empty /mnt/three to the service'
        asks run '"setup":{}'; is /mnt/three 'kafka:kafka 750'; test -z "$(ls /mnt/three)""#,
    );
}

#[test]
fn a_directory_without_its_disk_or_with_files_is_left_alone() {
    requests_on_node(
        r#"echo '/dev/sdz /mnt/disk xfs defaults 0 0' >/etc/fstab; mkdir /mnt/disk; ln -s disk /mnt/link
        for path in /mnt/disk /mnt/disk/kafka /mnt/link/kafka; do dirs $path; leaves '' '/mnt/disk is in /etc/fstab but not mounted'; done
        dirs /kafka-node-test-$$; asks list 'would be on the root file system'
        disk /mnt/full; touch /mnt/full/file; dirs /mnt/full; leaves '' '/mnt/full is not empty'
        dirs /mnt/forgotten/kafka; leaves '' '/mnt/kafka is on the same file system'
        install -d -o kafka /mnt/controller
        echo "controller = { combined = false, data_dir = '/mnt/controller' }" >/etc/kafka-node/conf.d/y.toml
        dirs /mnt/kafka2; leaves '' '/mnt/kafka is on the same file system'; rm /etc/kafka-node/conf.d/y.toml
        disk /mnt/both; dirs "/mnt/both/a', '/mnt/both/b"; leaves '' '/mnt/both/b is on the same file system'
        disk /mnt/srv; mkdir /mnt/srv/two
        for path in /mnt/srv/two /mnt/srv/two/kafka; do dirs $path; leaves '' '/mnt/srv/two is empty and no mount point'; done
        dirs /opt; leaves '' 'is a system directory'
        disk /mnt/repaired; mkdir -p /mnt/repaired/lost+found/12; dirs /mnt/repaired; asks run '"failure"'; is /mnt/repaired 'root:root 755'"#,
    );
}

#[test]
fn root_does_not_act_on_a_path_that_the_service_can_replace() {
    requests_on_node(
        r#"mkdir /etc/pam.d; printf '%s required pam_permit.so\n' auth account session >/etc/pam.d/runuser
        disk /mnt/of-root; disk /mnt/own; chown kafka /mnt/own; dirs /mnt/own/kafka
        ln -s /mnt/of-root /mnt/own/kafka; leaves '' '/mnt/own does not belong to root'
        dirs /mnt/own/kafka/below; asks run 'Permission denied'; test ! -e /mnt/of-root/below
        rm /mnt/own/kafka; asks run '"setup":{}'; is /mnt/own/kafka/below 'kafka:kafka 750'
        ln -s own /mnt/link; disk /mnt/own/empty; dirs /mnt/link/empty; leaves '' '/mnt/own does not belong to root'
        disk /mnt/first; ln -s first /mnt/to-first; dirs /mnt/first
        echo "kafka.properties.'metadata.log.dir' = '/mnt/to-first/log'" >>$drop_in
        echo run | kafka-node setup-unit 2>&1 | tee said; grep -q 'runuser .* /mnt/to-first/log' said
        rm $drop_in; cp -r kafka_2.13-4.4.0 /opt/kafka-4.4.0; chmod -R go-w /opt/kafka-4.4.0; chown kafka /opt/kafka-4.4.0/bin/*
        leaves 4.4.0 '"link_obstacle"'; asks 'link 4.4.0' 'kafka-server-start.sh does not belong to root'
        chown -R root /opt/kafka-4.4.0; chown kafka /opt/kafka/libs; asks 'link 4.4.0' '4.3.0/libs does not belong to root'
        rm -r /opt/kafka-4.4.0; chmod 1777 /opt; leaves 4.4.0 'other users than root may write /opt'
        asks 'link 4.4.0' '"failure":"other users than root may write /opt'"#,
    );
}

#[test]
fn only_a_configuration_of_root_counts_and_its_key_switches_the_unit_off() {
    let script = r#"dirs /mnt/two
        for path in /etc/kafka-node /etc/kafka-node/conf.d /etc/kafka-node/kafka-node.toml $drop_in; do
            chown kafka $path; leaves '' "$path does not belong to root"; chown root $path
            chmod g+w $path; leaves 4.4.0 "other users than root may write $path"; chmod g-w $path
        done
        mv $drop_in /mnt/kafka/; ln -s ../../../mnt/kafka/z.toml $drop_in; leaves '' '/mnt/kafka does not belong to root'
        rm $drop_in; dirs /mnt/two; echo 'setup.automatic = false' >>$drop_in
        leaves '' 'automatic is false'; leaves 4.4.0 'automatic is false'; asks 'link 4.4.0' 'automatic is false'"#;
    assert_eq!(requests_on_node(script), [""; 0]);
}

#[test]
fn a_later_release_is_downloaded_and_linked_only_on_request() {
    let script = r#"for request in '' 'run ../4.4.0' 'run 4.4.0 --chown' "run $url/$file" link; do
            echo "$request" | kafka-node setup-unit >reply && exit 1; test ! -s reply
        done
        mkfifo -m 666 /var/lib/kafka-node/release
        leaves 3.9.1 'older than the 4.3.0'; asks 'link 4.4.0' 'does not contain Kafka 4.4.0'
        for n in 1 2 3 4 5 6 7; do mkdir /opt/kafka-3.0.$n; done; leaves 4.4.0 'remove an old one'; rmdir /opt/kafka-3.0.?
        mount -o remount,size=900m /opt; leaves 4.4.0 '/opt has only'
        mkdir /opt/.kafka-4.4.0.unpacking; asks 'list 4.4.0' '"steps"'; mount -o remount,size=2g /opt
        asks 'list 4.4.0' '"steps":["download Kafka 4.4.0 to /opt/kafka-4.4.0"],"provides_files":true,"links":true'
        asks 'run 4.4.0' '"setup":{}'; diff -r /opt/kafka-4.4.0 kafka_2.13-4.4.0; is /opt/kafka-4.4.0 'root:root 755'
        leaves 4.4.0 '"setup":{"links":true}'; test $(readlink /opt/kafka) = kafka-4.3.0
        for version in 4.4.0 4.4.0 4.3.0; do asks "link $version" '"setup":{}'; test $(readlink /opt/kafka) = kafka-$version; done
        echo "kafka.class_path = ['/opt/kafka/config']" >$drop_in; leaves 4.4.0 '"link_obstacle"'; asks 'link 4.4.0' 'the configuration uses /opt/kafka/config'
        rm $drop_in /opt/kafka; mv /opt/kafka-4.3.0 /opt/kafka; leaves 4.4.0 '"link_obstacle"'; asks 'link 4.4.0' 'is no link'"#;
    assert_eq!(requests_on_node(script), ["/empty/.tgz", "/good/.tgz"]);
}

#[test]
fn a_download_with_another_checksum_leaves_nothing_and_a_lost_reply_is_repeated_once() {
    requests_on_node(
        r#"mount -o remount,size=2g /opt; picture >before; cp kafka_2.13-4.3.0.tgz $file
        asks 'run 4.4.0' "but should be $sum"; picture | diff before -
        echo 'run 4.4.0' | kafka-node setup-unit >/dev/full || :; cp $name $file
        asks 'run 4.4.0' "but should be $sum"; asks 'run 4.4.0' '"setup":{}'"#,
    );
}

#[test]
fn a_bundle_is_given_away_only_while_it_belongs_to_root() {
    requests_on_node(
        r#"echo 'security.enabled = true' >$drop_in; kafka-node cert create; bundle=/etc/kafka-node/certs/localhost
        chown -R root: $bundle; asks list 'give the bundle of certificates to the service'
        asks run '"setup":{}'; is $bundle 'kafka:kafka 700'; is $bundle/kafka.login 'kafka:kafka 600'
        chown root $bundle/kafka.login; leaves '' '"setup":{}'
        mkdir -m 700 /mnt/private; cp -r $bundle /mnt/private/; echo "security.bundle = '/mnt/private/localhost'" >>$drop_in
        leaves '' 'is not beside the configuration'"#,
    );
}

#[test]
fn a_secured_port_that_the_operator_has_restricted_is_named() {
    requests_on_node(
        r#"echo 'security.enabled = true' >$drop_in; kafka-node cert create
        cp -a /usr/sbin /mnt/; mount --bind /mnt/sbin /usr/sbin
        printf '#!/bin/sh\necho Status: active; echo 9094/tcp ALLOW IN 10.0.0.0/8\n' >ufw; install ufw /mnt/sbin/
        asks list '"limited":"TCP 9094 is not open to all clients and nodes: 9094/tcp ALLOW IN 10.0.0.0/8"'"#,
    );
}

#[test]
fn commands_read_the_environment_of_the_units_unless_another_user_can_change_it() {
    requests_on_node(
        r#"unset KAFKA_NODE_NAME; chmod 755 /etc; mkdir -p /etc/sysconfig /etc/default /mnt/java/bin
        printf '#!/bin/sh\n' >/mnt/java/bin/java; chmod +x /mnt/java/bin/java; echo 'JAVA_VERSION="17.0.1"' >/mnt/java/release
        printf 'KAFKA_NODE_NAME=other\nJAVA_HOME=/mnt/java\n' >/etc/sysconfig/kafka-node; ends 78 'named "other"' --dry-run
        printf 'KAFKA_NODE_NAME="localhost"\n#KAFKA_NODE_NAME=b\n' >/etc/default/kafka-node; ends 0 'setup of localhost' --dry-run
        kafka-node plan >said 2>&1 || :; cat said; grep -q /mnt/java said
        chown kafka /etc/sysconfig/kafka-node; ends 0 'unit-environment: /etc/sysconfig/kafka-node does not belong' --dry-run
        kafka-node plan >said 2>&1 || :; test -z "$(grep /mnt/java said)""#,
    );
}

#[test]
fn a_refusal_for_an_old_java_or_a_missing_checksum_names_a_command_that_helps() {
    requests_on_node(
        r#"mount -t tmpfs tmpfs /usr/lib/jvm; java=/usr/lib/jvm/11; mkdir -p $java/bin
        printf '#!/bin/sh\n' >$java/bin/java; chmod +x $java/bin/java; echo 'JAVA_VERSION="11.0.1"' >$java/release
        kafka-node check >said 2>&1 || :; cat said; grep -q 'setup --kafka 3.9.1 --use 3.9.1' said
        mount -o remount,size=2g /opt; leaves 4.5.0 'to --sha512 or [kafka.sha512]'"#,
    );
}
