//! Who can read the secrets in a backup. `tests/kafka` restores the metadata from one.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

#[test]
fn a_backup_lacks_the_passwords_of_applications_and_closes_the_file_behind_stdout() {
    let dir = tempfile::tempdir().expect("a directory");
    let (etc, at) = (dir.path().join("kafka-node"), dir.path().display());
    let text = format!(
        "zookeeper.data_dir = '{at}/zookeeper'\nkafka.log_dirs = ['{at}/kafka']\n\
         paths = {{ runtime_dir = '{at}/run', state_dir = '{at}/state' }}\n\
         [[node]]\nname = 'one'\nid = 1\naddress = '127.0.233.1'\n"
    );
    fs::create_dir(dir.path().join("zookeeper")).expect("a directory");
    for (name, text) in [("kafka-node.toml", &*text), ("certs/authority/ca.key", "key"), ("certs/_clients/app", "pw")] {
        let file = etc.join(name);
        fs::create_dir_all(file.parent().expect("a directory")).and_then(|()| fs::write(file, text)).expect("written");
    }
    let path = dir.path().join("backup.tar");
    let out = File::create(&path).expect("a file");
    out.set_permissions(Permissions::from_mode(0o666)).expect("the mode");

    let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
    command.arg("--config").arg(etc.join("kafka-node.toml")).args(["--node", "one", "backup", "-"]);
    let output = command.stdout(out).output().expect("kafka-node");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(path.metadata().expect("the backup").permissions().mode() & 0o777, 0o600);
    let listed = Command::new("tar").arg("-tf").arg(&path).output().expect("tar");
    let names = String::from_utf8_lossy(&listed.stdout);
    assert!(names.contains("/certs/authority/ca.key") && !names.contains("_clients"), "{names}");
}
