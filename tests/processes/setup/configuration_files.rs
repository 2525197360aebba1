//! The group and the mode of the configuration file and of `cluster.key`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use kafka_node::config::{self, Source};
use kafka_node::setup::{Machine, Outcome, Request, State};

use super::machine::{Fakes, kafka_ids, root};

#[test]
fn only_the_owner_and_the_service_can_read_the_file_and_the_key() {
    let (dir, root) = root();
    // The machine has its files at the same paths, below its root.
    let (path, text) = (dir.path().join("kafka-node.toml"), "[[node]]\nname = 'kafkanode1'\nid = 1\n");
    fs::write(&path, text).expect("written");
    let source = Source { path: path.clone(), node: Some("kafkanode1".to_owned()), host_names: Vec::new() };
    let (config, request) = (config::load(&source).expect("valid"), Request::default());
    let (file, key) = (root.at(&path), root.at(&path).with_file_name("cluster.key"));
    let set_up = || {
        let mut fakes = Fakes::new(&root);
        let real = Fakes::new(&root);
        let top = root.root.display().to_string();
        fakes.trick = Some(Box::new(move |words| {
            let [program @ ("chown" | "chmod"), value, path] = words else { return None };
            Some(real.really(&[program, value, &format!("{top}{path}")]))
        }));
        let mut machine = Machine { config: &config, request: &request, root: &root, programs: &mut fakes };
        let mut steps = machine.steps();
        steps.retain(|step| step.what.starts_with("mode of"));
        machine.perform(&mut steps, &mut |_| {});
        Vec::from_iter(steps.iter().map(|step| (step.state, step.result)))
    };
    let write = |file: &std::path::Path, mode| {
        fs::create_dir_all(file.parent().expect("a directory")).and_then(|()| fs::write(file, text)).expect("written");
        fs::set_permissions(file, Permissions::from_mode(mode)).expect("a mode");
    };
    let (changed, already) = ((State::Change, Outcome::Changed), (State::Already, Outcome::Nothing));
    write(&file, 0o644);
    assert_eq!(set_up(), [changed]);
    write(&key, 0o666);
    assert_eq!(set_up(), [already, changed]);
    for file in [&file, &key] {
        let meta = file.metadata().expect("it exists");
        assert_eq!((meta.gid(), meta.mode() & 0o777), (kafka_ids().1, 0o640));
    }

    fs::remove_file(&key).and_then(|()| symlink(root.at("/etc/passwd"), &key)).expect("a link");
    fs::set_permissions(&key, Permissions::from_mode(0o644)).expect("a mode");
    assert_eq!(set_up(), [already, (State::Left, Outcome::Nothing)]);
}
