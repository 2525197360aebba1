//! The real command, as root in its own mount namespace: `/opt`, `/mnt`, `/var`, `/run` and `/etc` are tmpfs there,
//! and the user is created in a copy of the real `/etc`, as the package does. The machine outside is unchanged
//! afterwards.
//!
//! The namespace ends with its last process, which is the one that `unshare` runs.

#[allow(dead_code)] // each test program needs a part of it
#[path = "../support/setup_machine.rs"]
mod machine;
mod states;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output};

use crate::release::release;

/// Runs `script` in a namespace in which the command cannot change this machine.
pub fn apart(dir: &Path, script: &str) -> Output {
    let prepare = "set -eu
        cp -a /etc/passwd /etc/group /etc/shadow /etc/gshadow /etc/nsswitch.conf /etc/login.defs /etc/ld.so.cache \"$1/\"
        for d in /opt /var/lib /var/cache /run /etc /mnt; do mount -t tmpfs tmpfs $d; done
        cp -a \"$1/passwd\" \"$1/group\" \"$1/shadow\" \"$1/gshadow\" \"$1/nsswitch.conf\" \"$1/login.defs\" \"$1/ld.so.cache\" /etc/
        sed -i /^kafka:/d /etc/passwd /etc/group /etc/shadow /etc/gshadow
        ";
    fs::create_dir_all(dir.join("etc")).expect("made");
    Command::new("unshare")
        .args(["--mount", "--propagation", "private", "/bin/sh", "-c", &format!("{prepare}\n{script}"), "sh"])
        .arg(dir.join("etc"))
        .arg(env!("CARGO_BIN_EXE_kafka-node"))
        .arg(dir)
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .output()
        .expect("unshare runs")
}

pub fn words(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn the_verb_makes_a_machine_ready() {
    assert_eq!(fs::metadata("/proc/self").expect("ours").uid(), 0, "this test mounts and adds a user: run it as root");
    // Not below /tmp or /data, because the namespace hides these directories.
    let dir = tempfile::tempdir().expect("a directory");
    release(dir.path(), "2.6.0", |_| {});
    let config = "[[node]]\nname = \"kafkanode1\"\nid = 1\n[zookeeper]\ndata_dir = \"/mnt/data/zookeeper\"\n[kafka]\nlog_dirs = [\"/mnt/data/kafka\"]\n";
    fs::write(dir.path().join("kafka-node.toml"), config).expect("written");
    let passwd = fs::read("/etc/passwd").expect("there");
    let script = "cd \"$3\"; chmod 755 .; set -- \"$2\" --config \"$3/kafka-node.toml\" --node kafkanode1 setup
        \"$@\" --yes; echo \"without a user: $?\"; getent passwd kafka | cut -d: -f1,6
        rm -r /mnt/data /var/lib/kafka-node /var/cache/kafka-node /run/kafka-node
        \"$@\" --kafka kafka_2.13-2.6.0.tgz < /dev/null && exit 9 || echo \"without yes: $?\"
        \"$@\" --kafka kafka_2.13-2.6.0.tgz --dry-run > /dev/null; echo \"dry run: $?\"
        ls /opt /mnt | wc -w
        \"$@\" --kafka kafka_2.13-2.6.0.tgz --yes; echo \"first: $?\"
        \"$@\" --kafka kafka_2.13-2.6.0.tgz --yes > second; echo \"second: $?\"; tail -n 1 second
        stat -c '%n %U:%G %a' /mnt/data /mnt/data/kafka /mnt/data/zookeeper /var/lib/kafka-node /var/cache/kafka-node /run/kafka-node /opt/kafka/libs /opt/kafka/LICENSE
        readlink /opt/kafka
        \"$@\" --yes --json | grep '\"ok\"'
        stat -c '%n %U:%G %a' kafka-node.toml; chmod 644 kafka-node.toml
        rm -r /mnt/data
        setpriv --reuid=65534 --regid=65534 --clear-groups \"$@\" --yes && exit 9 || echo \"nobody: $?\"
        test ! -e /mnt/data
    ";
    let output = apart(dir.path(), script);
    let text = words(&output);
    assert!(output.status.success(), "{text}");
    for line in [
        "the user or the group kafka does not exist",
        "without a user: 0\nkafka:/var/lib/kafka-node\n",
        "without yes: 2",
        "dry run: 0\n2\n",
        "first: 0",
        "second: 0",
        "nothing to change",
        "/mnt/data root:root 755",
        "/mnt/data/kafka kafka:kafka 750",
        "/mnt/data/zookeeper kafka:kafka 750",
        "/var/lib/kafka-node kafka:kafka 750",
        "/var/cache/kafka-node kafka:kafka 750",
        "/run/kafka-node kafka:kafka 755",
        "/opt/kafka/libs root:root 755",
        "/opt/kafka/LICENSE root:root 644",
        "\nkafka-2.6.0\n",
        "kafka-node.toml root:kafka 640",
        "\"ok\": true",
        "nothing was changed: run setup as root",
        "nobody: 1",
    ] {
        assert!(text.contains(line), "no {line:?} in:\n{text}");
    }
    assert_eq!(fs::read("/etc/passwd").expect("there"), passwd, "this machine is as it was");
    assert!(!Path::new("/opt/kafka-2.6.0").exists() && !Path::new("/mnt/data").exists());
}

#[test]
fn a_strict_umask_closes_no_directory_and_a_read_only_disk_is_tried_again() {
    let dir = tempfile::tempdir().expect("a directory");
    release(dir.path(), "2.6.0", |_| {});
    let config = "node = [{ name = 'kafkanode1', id = 1 }]\nzookeeper.data_dir = '/mnt/data/zookeeper'\n\
                  kafka = { home = '/opt/apps/kafka', log_dirs = ['/mnt/data/kafka'] }\n";
    fs::write(dir.path().join("kafka-node.toml"), config).expect("written");
    let script = r#"cd "$3"; chmod 755 .; set -- "$2" --config "$3/kafka-node.toml" --node kafkanode1
        (umask 077; "$@" setup --kafka kafka_2.13-2.6.0.tgz --yes)
        stat -c '%n %a' /opt/apps /mnt/data
        mkdir -p /etc/systemd/system; printf '[Service]\nUser=kafka\n' >/etc/systemd/system/kafka-node.service
        chmod 700 /opt/apps; "$@" check || :
        mount -o remount,ro /var/lib; "$@" run || echo "run: $?"
    "#;
    let text = words(&apart(dir.path(), script));
    for line in ["/opt/apps 755\n/mnt/data 755", "chmod a+rX /opt/apps", "mount it read-write", "run: 75"] {
        assert!(text.contains(line), "{line}: {text}");
    }
}

#[test]
fn a_data_disk_keeps_its_directories_in_a_power_cut_and_outlives_the_unit() {
    let dir = tempfile::tempdir().expect("a directory");
    let config = "node = [{ name = 'kafkanode1', id = 1 }]\nzookeeper.data_dir = '/mnt/disk-2/zookeeper'\n\
                  kafka.log_dirs = ['/mnt/disk-2/kafka']\n";
    fs::write(dir.path().join("kafka-node.toml"), config).expect("written");
    let script = r#"cd "$3"; chmod 755 .; set -- "$2" --config "$3/kafka-node.toml" --node kafkanode1 setup --yes
        mkdir -p /mnt/disk-2 /run/systemd/system
        printf '#!/bin/sh\necho "$@" >>/mnt/told\n' >/mnt/systemctl; chmod +x /mnt/systemctl
        mount --bind /mnt/systemctl "$(command -v systemctl)"
        truncate -s 400M image; mkfs.xfs -q image; mount -o loop image /mnt/disk-2
        "$@"
        mountpoint -q /mnt/disk-2; xfs_io -x -c shutdown /mnt/disk-2
        cp --sparse=always image copy; umount /mnt/disk-2; mount -o loop,nouuid copy /mnt/disk-2
        stat -c '%n %U' /mnt/disk-2/*; cat /etc/systemd/system/kafka-node.service.d/mounts.conf /mnt/told
        "$@"
    "#;
    let text = words(&apart(dir.path(), script));
    let order = "[Unit]\nAfter=mnt-disk\\x2d2.mount\n";
    for line in
        ["/mnt/disk-2/kafka kafka\n/mnt/disk-2/zookeeper kafka", order, "\ndaemon-reload\n", "nothing to change"]
    {
        assert!(text.contains(line), "{line}: {text}");
    }
}
