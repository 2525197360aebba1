//! Every step on the machine of `machine`: executed, verified, and not repeated; and the result when a step fails.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use kafka_node::setup::{Machine, Outcome, Request, State};

use super::machine::{Fakes, config, kafka_ids, root, said, set_up};
use crate::release::release;

fn request(archive: &Path) -> Request {
    Request { archive: Some(archive.to_path_buf()), ..Request::default() }
}

/// Every path below `path` with owner, mode, size and link target, to prove that nothing was changed.
fn picture(path: &Path) -> Vec<String> {
    let mut lines = vec![];
    let mut folders = vec![path.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("readable") {
            let path = entry.expect("an entry").path();
            let meta = fs::symlink_metadata(&path).expect("it is there");
            let content = if meta.is_file() { fs::read(&path).expect("readable") } else { vec![] };
            let target = fs::read_link(&path).ok();
            lines.push(format!("{path:?} {} {} {:o} {target:?} {content:?}", meta.uid(), meta.gid(), meta.mode()));
            if meta.is_dir() {
                folders.push(path);
            }
        }
    }
    lines.sort();
    lines
}

#[test]
fn a_bare_machine_is_made_ready_and_a_second_run_changes_nothing() {
    let (dir, root) = root();
    let archive = release(dir.path(), "2.6.0", |_| {});
    let (config, request) = (config(""), request(&archive));
    let mut fakes = Fakes::new(&root);
    let run = set_up(&config, &request, &root, &mut fakes);
    run.all_changed();
    assert_eq!(run.done.len(), 8);
    let (uid, gid) = kafka_ids();
    for (path, mode) in [
        ("data/zookeeper", 0o750),
        ("data/kafka", 0o750),
        ("var/lib/kafka-node", 0o750),
        ("var/cache/kafka-node", 0o750),
        ("run/kafka-node", 0o755),
    ] {
        let meta = fs::metadata(dir.path().join(path)).expect(path);
        assert_eq!((meta.uid(), meta.gid(), meta.mode() & 0o7777), (uid, gid, mode), "{path}");
    }
    let above = fs::metadata(dir.path().join("data")).expect("made on the way");
    assert_eq!(above.mode() & 0o7777, 0o755);
    let own = fs::metadata("/proc/self").expect("our own process");
    assert_eq!(above.uid(), own.uid());
    assert_eq!(fs::read_link(dir.path().join("opt/kafka")).expect("a link"), Path::new("kafka-2.6.0"));
    for (path, mode) in [("", 0o755), ("bin", 0o755), ("bin/kafka-server-start.sh", 0o755), ("LICENSE", 0o644)] {
        let meta = fs::metadata(dir.path().join("opt/kafka").join(path)).expect(path);
        assert_eq!((meta.uid(), meta.mode() & 0o7777), (own.uid(), mode), "{path}");
    }
    assert_eq!(fs::read_to_string(dir.path().join("firewall/present")).expect("there"), "ssh 9092/tcp");

    // The command must run exactly what it showed.
    let below = dir.path().display().to_string();
    let commands = run.said.iter().flat_map(|action| action.lines()).filter_map(|line| line.strip_prefix("$ "));
    let shown: Vec<String> = commands.map(|line| line.replace(&below, "").replace('\'', "")).collect();
    let ran: Vec<String> = fakes.changes().iter().map(|call| call.replace(&below, "")).collect();
    assert_eq!(shown, ran);

    let before = picture(dir.path());
    let mut fakes = Fakes::new(&root);
    let again = set_up(&config, &request, &root, &mut fakes);
    assert!(again.steps.iter().all(|step| step.state == State::Already), "{:#?}", again.steps);
    assert_eq!(fakes.changes(), Vec::<&str>::new());
    assert_eq!(picture(dir.path()), before);
}

#[test]
fn user_and_group_are_made_where_they_are_missing() {
    let (uid, gid) = kafka_ids();
    let user = format!("kafka:x:{uid}:{gid}::/:/sbin/nologin\n");
    let group = format!("kafka:x:{gid}:\n");
    for (passwd, group) in [("", ""), ("", group.as_str()), (user.as_str(), "")] {
        let (dir, root) = root();
        fs::write(dir.path().join("etc/passwd"), passwd).expect("written");
        fs::write(dir.path().join("etc/group"), group).expect("written");
        let run = set_up(&config(""), &Request::default(), &root, &mut Fakes::new(&root));
        run.all_changed();
        let made = [passwd.is_empty().then_some("useradd"), group.is_empty().then_some("groupadd")];
        for program in made.into_iter().flatten() {
            assert!(
                run.said.iter().any(|action| action.starts_with(&format!("$ {program} --system"))),
                "{:?}",
                run.said
            );
        }
        let again = set_up(&config(""), &Request::default(), &root, &mut Fakes::new(&root));
        assert_eq!(again.done, []);
    }
}

#[test]
fn the_stock_log_files_get_a_directory_where_they_are_asked_for() {
    let (dir, root) = root();
    let run = set_up(&config("[log]\nfiles = true\n"), &Request::default(), &root, &mut Fakes::new(&root));
    run.all_changed();
    let meta = fs::metadata(dir.path().join("var/log/kafka-node")).expect("it was made");
    assert_eq!((meta.uid(), meta.gid(), meta.mode() & 0o7777), (kafka_ids().0, kafka_ids().1, 0o750));
    let (bare, root) = super::machine::root();
    set_up(&config(""), &Request::default(), &root, &mut Fakes::new(&root));
    assert!(!bare.path().join("var/log/kafka-node").exists(), "nobody asked for it");
}

#[test]
fn a_look_changes_nothing() {
    let (dir, root) = root();
    let archive = release(dir.path(), "2.6.0", |_| {});
    let before = picture(dir.path());
    let mut fakes = Fakes::new(&root);
    let (config, request) = (config(""), request(&archive));
    let steps = Machine { config: &config, request: &request, root: &root, programs: &mut fakes }.steps();
    assert_eq!(steps.iter().filter(|step| step.state == State::Change).count(), 8);
    assert_eq!(fakes.changes(), Vec::<&str>::new());
    assert_eq!(picture(dir.path()), before);
}

#[test]
fn a_failing_step_stops_with_its_reason_and_the_next_run_goes_on_there() {
    let (dir, root) = root();
    let archive = release(dir.path(), "2.6.0", |_| {});
    let (config, request) = (config(""), request(&archive));
    let mut fakes = Fakes::new(&root);
    fakes.trick = Some(Box::new(|words| {
        let answer = || kafka_node::machine::programs::ProgramOutput {
            code: Some(1),
            out: String::new(),
            err: "Error: the daemon is ill".into(),
        };
        words.contains(&"--add-port=9092/tcp").then(|| Ok(answer()))
    }));
    let run = set_up(&config, &request, &root, &mut fakes);
    let error = run.failure();
    assert_eq!(run.done.last().map(|step| step.what.as_str()), Some("firewalld"));
    assert!(
        error.contains("--add-port=9092/tcp") && error.contains("exit code 1: Error: the daemon is ill"),
        "{error}"
    );

    let mut fakes = Fakes::new(&root);
    let again = set_up(&config, &request, &root, &mut fakes);
    let what: Vec<&str> = again.done.iter().map(|step| step.what.as_str()).collect();
    assert_eq!(what, ["firewalld"]);
    assert_eq!(fakes.changes().first(), Some(&"firewall-cmd --permanent --zone=public --add-port=9092/tcp"));
}

#[test]
fn a_program_that_says_done_and_did_nothing_is_not_believed() {
    let (_dir, root) = root();
    let mut fakes = Fakes::new(&root);
    fakes.trick = Some(Box::new(|words| words.contains(&"/data/kafka").then(|| said(0, ""))));
    let run = set_up(&config(""), &Request::default(), &root, &mut fakes);
    let failed: Vec<_> =
        run.done.iter().filter_map(|step| Some((step.what.as_str(), step.error.as_deref()?))).collect();
    assert_eq!(failed, [("directory /data/kafka", "the change had no effect: it does not exist")]);
}

#[test]
fn a_disk_of_fstab_that_is_not_mounted_keeps_everything_as_it_is() {
    let (dir, root) = root();
    fs::write(dir.path().join("etc/fstab"), "/dev/sdb1 /data xfs defaults 0 0\n").expect("written");
    let before = picture(dir.path());
    let run = set_up(&config(""), &Request::default(), &root, &mut Fakes::new(&root));
    assert_eq!(run.obstacles(), ["/data is in /etc/fstab but not mounted: mount it first"; 2]);
    assert!(run.done.is_empty());
    assert_eq!(picture(dir.path()), before);
}

#[test]
fn a_program_without_a_package_gets_its_units_and_keeps_them_current() {
    let (dir, root) = root();
    let archive = release(dir.path(), "2.6.0", |_| {});
    let unit = dir.path().join("usr/local/lib/systemd/system/kafka-node.service");
    let set_up_from = |program: &str| {
        let request = Request { program: program.into(), ..request(&archive) };
        let run = set_up(&config(""), &request, &root, &mut Fakes::new(&root));
        run.done.iter().find(|step| step.what.starts_with("units")).map(|step| step.result)
    };
    assert_eq!(set_up_from("/usr/local/bin/kafka-node"), None, "the unit of a package is not hidden");
    fs::remove_dir_all(dir.path().join("usr/lib")).expect("removed");
    assert_eq!(set_up_from("/root/.cargo/bin/kafka-node"), None, "the service cannot run this file");
    assert_eq!(set_up_from("/usr/local/bin/kafka-node"), Some(Outcome::Changed));
    let written = fs::read_to_string(&unit).expect("the unit");
    assert!(written.contains("\nExecStart=/usr/local/bin/kafka-node run\n") && !written.contains("/usr/bin/kafka"));
    assert_eq!(set_up_from("/usr/local/bin/kafka-node"), None);

    fs::write(&unit, written.replace("WatchdogSec", "#")).expect("the unit of an earlier version");
    assert_eq!(set_up_from("/usr/local/bin/kafka-node"), Some(Outcome::Changed));
    let installed = fs::read_dir(unit.parent().expect("a directory")).expect("units").count();
    let in_the_package = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/units")).expect("units").count();
    assert_eq!(installed, in_the_package - 1, "all but the file for tmpfiles.d");
    fs::write(&unit, "[Service]\n").expect("an operator's unit");
    assert_eq!(set_up_from("/usr/local/bin/kafka-node"), None);
}
