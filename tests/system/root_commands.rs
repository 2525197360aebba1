//! What root's commands leave in the directories of the service, on the machine of `download` with a fake JVM.

use std::path::Path;

use crate::download::requests_of;

/// A node after its setup, in a network of its own. `start` runs the supervisor, by default as the service's user.
const NODE: &str = r#"set -eux; chmod 755 . /opt /mnt /run /etc /var/lib /var/cache; umask 022; ip link set lo up
    echo 0123456789abcdef0123456789abcdef >/etc/machine-id
    install -D "$FAKE_JVM" /mnt/java/bin/java; mkdir -p /mnt/home/libs
    for jar in kafka_2.13-2.6.0 zookeeper-3.5.8; do { printf 'PK\005\006'; head -c 18 /dev/zero; } >/mnt/home/libs/$jar.jar; done
    main=/etc/kafka-node/kafka-node.toml state=/var/lib/kafka-node; rm /etc/kafka-node/conf.d/*
    printf '%s\n' "node = [{ name = 'localhost', id = 1, address = '127.0.0.1', roles = ['zookeeper'] }]" \
        "java.home = '/mnt/java'" "kafka.home = '/mnt/home'" "zookeeper = { data_dir = '/mnt/data', heap = '64m' }" >$main
    kafka-node setup --yes >/dev/null
    mkdir -p /etc/systemd/system; printf '[Service]\nUser=kafka\n' >/etc/systemd/system/kafka-node.service
    trap 'cat /mnt/log; kill -KILL ${supervisor:-} ${jvm:-} || :' EXIT
    as_kafka='setpriv --reuid=kafka --regid=kafka --init-groups'
    start() {
        ${1-$as_kafka} kafka-node run >>/mnt/log 2>&1 & supervisor=$!
        kafka-node status --wait 60s >/dev/null 2>&1; jvm=$(cat /run/kafka-node/mark-zookeeper-started)
    }
    crash() { kill -KILL $supervisor; wait $supervisor || :; supervisor=; }
    stop() { kill $supervisor; wait $supervisor; supervisor= jvm=; }
    has_no_file_of_root() { test -z "$(find $state /run/kafka-node /var/cache/kafka-node /mnt/data ! -user kafka | tee -a /mnt/log)"; }
    says() { words=$1; shift; "$@" >said 2>&1 || :; cat said; grep -q -- "$words" said; }
"#;

fn on_node(script: &str) {
    let jvm = Path::new(env!("CARGO_BIN_EXE_kafka-node")).with_file_name("examples").join("fake-jvm");
    let jvm = jvm.display();
    requests_of(&format!("cat >node.sh <<'END'\nFAKE_JVM='{jvm}'\n{NODE}\n{script}\nEND\nunshare --net sh node.sh"));
}

#[test]
fn after_the_commands_of_root_the_service_owns_all_of_its_files_and_starts() {
    on_node(
        r#"umask 077; start env; stop; has_no_file_of_root
        start; crash; rm $state/history /run/kafka-node/boot-id
        says 'after SIGTERM' kafka-node sweep --now; jvm=; has_no_file_of_root
        kafka-node watchdog off --because test; kafka-node check || :; kafka-node can-reboot || :
        test -e /run/kafka-node/boot-id; has_no_file_of_root
        start; stop
        rm -r /var/cache/kafka-node; kafka-node warm || :; test ! -e /var/cache/kafka-node
        rm -r $state; says 'run kafka-node setup' kafka-node watchdog off --because test; test ! -e $state"#,
    );
}

#[test]
fn a_node_that_root_has_always_run_stays_that_of_root() {
    on_node(
        r#"chown root /mnt/data; start env; crash; says 'after SIGTERM' kafka-node sweep --now
        chown kafka /mnt/data; start env; test $(stat -c %U /proc/$jvm) = root; stop"#,
    );
}

#[test]
fn a_link_in_a_directory_of_root_may_belong_to_any_user() {
    on_node(
        r#"ln -s /var/lib /mnt/deployed; chown -h daemon /mnt/deployed
        echo "paths.state_dir = '/mnt/deployed/kafka-node'" >>$main
        start; crash; says 'after SIGTERM' kafka-node sweep --now; jvm=; has_no_file_of_root"#,
    );
}

#[test]
fn root_changes_nothing_behind_a_link_of_the_service() {
    on_node(
        r#"install -d -m 700 /mnt/private; echo kept >/mnt/private/file
        start; crash; $as_kafka ln -sf /mnt/private/file $state/history
        says 'after SIGTERM' kafka-node sweep --now; jvm=
        $as_kafka ln -sf /mnt/private/file $state/supervisor.lock; says 'cannot lock' kafka-node sweep --now
        $as_kafka ln -s /mnt/private /mnt/data/state; echo "paths.state_dir = '/mnt/data/state'" >>$main
        says 'Permission denied' kafka-node watchdog off --because test
        says 'the link /mnt/data/state does not belong to root' kafka-node setup --yes
        test "$(stat -c %U /mnt/private) $(ls -A /mnt/private) $(cat /mnt/private/file)" = 'root file kept'"#,
    );
}

#[test]
fn check_names_each_file_of_root_with_a_command_that_repairs_it() {
    on_node(
        r#"start; stop; says 'localhost: can start' kafka-node check
        repair() { sh -c "$(sed -n 's/.*help: as root: //p' said)"; has_no_file_of_root; }
        chown root:root $state/runs; says 'runs: Permission denied' $as_kafka kafka-node run; grep -q chown said
        for file in $state/runs $state/supervisor.lock $state/zookeeper; do
            chown root:root $file; chmod o= $file
            says 'cannot start' $as_kafka kafka-node check
            says 'cannot start' kafka-node check; grep -q "permission for $file$" said; repair
        done
        install -m 640 /dev/null $state/orders-seen; says "warning.*$state/orders-seen" kafka-node check; repair
        install -d -m 700 /mnt/private; touch /mnt/private/file; $as_kafka install -D -m 0 /dev/null $state/x/file
        says "permission for $state/x/file" kafka-node check; rm -r $state/x; $as_kafka ln -s /mnt/private $state/x
        repair || :; test "$(stat -c %U%a /mnt/private) $(stat -c %U /mnt/private/file)" = 'root700 root'; rm $state/x
        install -d -m 770 /mnt/data/version-2; says 'cannot start' kafka-node check; grep -q /mnt/data/version-2 said
        chgrp kafka /mnt/data/version-2; says 'localhost: can start' kafka-node check"#,
    );
}

#[test]
fn root_sweeps_the_jvms_of_the_service_with_an_invalid_configuration() {
    on_node(
        r#"start; for _ in $(seq 1200); do test ! -e $state/zookeeper.ready || break; sleep 0.05; done; crash
        echo '[kafka' >>$main; says 'after SIGTERM' kafka-node sweep --now; jvm=; has_no_file_of_root"#,
    );
}

/// A crash of the supervisor, and then a reboot. The fake JVM does not serve the maintenance lock, so the safety check
/// never passes. systemd needs longer for its reply than a supervisor waits for one.
const REBOOT_AFTER_CRASH: &str = r#"await() { for _ in $(seq 1200); do ! "$@" || return 0; sleep 0.05; done; false; }
    start; await test -e $state/zookeeper.ready; crash
    printf '#!/bin/sh\n[ "$1" != is-system-running ] || { sleep 3; echo stopping; }\n' >/mnt/systemctl
    chmod 755 /mnt/systemctl; mount --bind /mnt/systemctl "$(command -v systemctl)"
    exits() { code=$1; shift; got=0; "$@" >said 2>&1 || got=$?; cat said; test $got = $code; }
    is_held() {
        await says 'gate: not safe to stop yet' kafka-node why; says '"code": "gate"' kafka-node why --json
        exits 69 kafka-node status; grep -q 'to end the wait: kafka-node stop --now' said
        exits 75 kafka-node stop; grep -q 'to end the wait: kafka-node stop --now' said
        test -n "$(tr -d '\0' </proc/$jvm/cmdline)"
    }
    has_stopped() { wait $supervisor; supervisor=; test -z "$(tr -d '\0' </proc/$jvm/cmdline)"; jvm=; }
"#;

#[test]
fn the_operator_sees_and_ends_the_wait_of_the_sweep_and_the_history_has_it() {
    on_node(&format!(
        r#"{REBOOT_AFTER_CRASH}
        $as_kafka kafka-node sweep >>/mnt/log 2>&1 & supervisor=$!
        is_held; kafka-node stop --now; has_stopped
        umount "$(command -v systemctl)"; $as_kafka sed -i 's/"boot":"/&earlier-/' $state/history
        start; await grep -q '"after-' $state/history; stop
        causes=$(grep -E '"kind":"(stop|supervisor-start)"' $state/history | sed 's/.*"cause":"//; s/".*//' | head -5)
        test "$(echo $causes)" = 'first waits asked-again clean after-death'"#
    ));
}

#[test]
fn an_invalid_configuration_holds_the_reboot_too() {
    for command in ["stop", "sweep"] {
        on_node(&format!(
            r#"{REBOOT_AFTER_CRASH}
            echo '[kafka' >/etc/kafka-node/conf.d/typo.toml
            $as_kafka kafka-node run >>/mnt/log 2>&1 & supervisor=$!
            await grep -q unsupervised /mnt/log; kill $supervisor
            is_held; exits 0 kafka-node {command} --now; grep -q typo.toml said; grep -q 'cannot start again' said
            has_stopped"#
        ));
    }
}
