//! A minimal release of Kafka, unpacked or as an archive.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files of a minimal release in `dir`.
pub fn unpacked(dir: &Path, version: &str) {
    let files = [
        ("LICENSE", "Apache"),
        ("bin/kafka-server-start.sh", "#!/bin/bash\n"),
        ("config/server.properties", "broker.id=0\n"),
        (&format!("libs/kafka_2.13-{version}.jar"), "PK kafka"),
        ("libs/zookeeper-3.5.8.jar", "PK zookeeper"),
    ];
    for (path, text) in files {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().expect("it has one")).expect("made");
        fs::write(path, text).expect("written");
    }
}

/// A release, packed with the real tar. `more` can first add files to its top directory.
pub fn release(below: &Path, version: &str, more: impl FnOnce(&Path)) -> PathBuf {
    let top = format!("kafka_2.13-{version}");
    let dir = below.join(&top);
    unpacked(&dir, version);
    let mode = std::os::unix::fs::PermissionsExt::from_mode;
    fs::set_permissions(dir.join("bin/kafka-server-start.sh"), mode(0o770)).expect("set");
    fs::set_permissions(dir.join("LICENSE"), mode(0o600)).expect("set");
    more(&dir);
    let archive = below.join(format!("{top}.tgz"));
    pack(&archive, below, &["--owner=54321", "--group=54321", &top]);
    archive
}

/// Packs an archive with the real tar and these arguments.
pub fn pack(archive: &Path, below: &Path, words: &[&str]) {
    let packed =
        Command::new("tar").arg("-czf").arg(archive).arg("-C").arg(below).args(words).output().expect("tar runs");
    assert!(packed.status.success(), "{packed:?}");
}
