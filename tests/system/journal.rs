//! `setup` and `takeover` on a machine whose journal is only in memory: that of `download`, with an empty `/var/log`
//! and a journald of its own.

use crate::download::requests_of;

/// `systemctl` passes a signal on to that journald, and enables nothing.
const MACHINE: &str = r#"mount -t tmpfs tmpfs /var/log; mkdir -p /run/systemd/system /run/systemd/journal /run/log/journal
    echo 0123456789abcdef0123456789abcdef >/etc/machine-id; journal=/var/log/journal/$(cat /etc/machine-id)
    mkdir -p /etc/systemd/system; printf '[Journal]\nReadKMsg=no\nAudit=\nForwardToWall=no\n' >/etc/systemd/journald.conf
    cat >/mnt/systemctl <<'END'
#!/bin/sh
case "$*" in
'kill --signal=USR1 systemd-journald.service') kill -USR1 "$(cat /run/journald.pid)" ;;
enable*) exit 1 ;;
esac
END
    chmod +x /mnt/systemctl; mount --bind /mnt/systemctl "$(command -v systemctl)"
    awaits() { for _ in $(seq 1200); do ! "$@" >/dev/null 2>&1 || return 0; sleep 0.05; done; echo "in vain: $*"; false; }
    has() { journalctl -D "$1" -o cat | grep -x "$2"; }
    unshare --net /usr/lib/systemd/systemd-journald </dev/null >/dev/null 2>&1 &
    echo $! >/run/journald.pid; trap 'kill $(cat /run/journald.pid)' EXIT
    awaits test -S /run/systemd/journal/stdout; echo before | systemd-cat; awaits has /run/log/journal before
    is_on_disk() {
        awaits has $journal before; echo after | systemd-cat; awaits has $journal after
        test "$(stat -c '%U:%G %a' /var/log/journal $journal/system.journal | xargs)" = \
            'root:systemd-journal 2755 root:systemd-journal 640'
    }
"#;

const RECORD: &str = r#"[{"enable": null, "data": [], "jvm": {"role": "kafka", "pid": 0, "start_time": 0,
    "program": "/mnt/java", "args": [], "class_path": [], "main_class": "kafka.Kafka", "properties": "/mnt/old",
    "overrides": [], "environment": {}, "directory": "/", "user": "root", "uid": 0, "gid": 0, "open_files": 1024,
    "output": "", "keeper": "Nobody"}}]"#;

#[test]
fn setup_moves_the_journal_to_disk_unless_the_site_has_chosen_its_storage() {
    requests_of(&format!(
        r#"{MACHINE}
        mkdir /etc/systemd/journald.conf.d; printf '[Journal]\nStorage=volatile\n' >/etc/systemd/journald.conf.d/a.conf
        ends 0 'a.conf has Storage=volatile' --yes; test ! -e /var/log/journal; rm /etc/systemd/journald.conf.d/a.conf
        ends 0 'journal in /var/log/journal: will be changed' --dry-run; test ! -e /var/log/journal
        (umask 077; ends 0 '1 changed' --yes); is_on_disk
        ends 0 'nothing to change' --yes"#
    ));
}

/// The record is that of a takeover that was interrupted after the old broker had stopped, so no cluster is needed.
#[test]
fn a_takeover_lists_and_runs_the_same_commands_but_its_way_back_does_not() {
    requests_of(&format!(
        r#"kafka-node setup --kafka kafka_2.13-4.3.0.tgz --yes >/dev/null
        {MACHINE}
        printf '[Service]\nUser=kafka\n' >/etc/systemd/system/kafka-node.service
        install -m 600 /dev/stdin /var/lib/kafka-node/takeover.json <<'END'
{RECORD}
END
        takeover() {{ unshare --net kafka-node takeover "$@" >said 2>&1 || :; cat said; grep -q steps: said; }}
        takeover --back --dry-run; test -z "$(grep /var/log/journal said)"
        takeover --dry-run; grep -q 'install .* /var/log/journal' said; test ! -e /var/log/journal
        takeover --yes; is_on_disk"#
    ));
}
