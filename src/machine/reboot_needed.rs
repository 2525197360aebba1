//! Whether something on this machine takes effect only after a reboot, according to the package managers of all
//! distributions. `cli::reboot` calls it.
//!
//! A reboot removes every reason that is reported here, so that unattended reboots cannot repeat forever: a kernel
//! counts only if it was installed since the last boot. Not checked: libraries that a JVM has open (`needs-restarting`
//! examines the whole machine, as root).
//!
//! Effects: reads files and the clock, and runs programs of the system.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::model::{Counted, Role, Version};

use super::capped;
use super::host::HostRoot;
use super::processes::boot_time;
use super::programs::Programs;
use super::reboot;

/// A reboot order skips the safety check, so it must expire before the supervisor gives up the step and releases the
/// lock (`REBOOT_PATIENCE`).
const ORDER_LIFE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RebootNeeds {
    /// The reboot order of a rolling restart: the text of the file that the supervisor wrote.
    pub ordered: Option<String>,
    /// Why a reboot is needed, one sentence each.
    pub reasons: Vec<String>,
    /// Changes for which a restart of both JVMs is enough.
    pub restarts: Vec<String>,
    /// What could not be determined.
    pub unknown: Vec<String>,
}

impl RebootNeeds {
    /// Whether a reboot is needed or ordered.
    pub fn any(&self) -> bool {
        self.ordered.is_some() || !self.reasons.is_empty()
    }
}

/// Checks all sources. `jvms` are the running JVMs. `programs` should have a time limit of one minute, because
/// `needs-restarting` reads the database of all packages.
pub fn look(root: &HostRoot, state_dir: &Path, jvms: &[(Role, i32)], programs: &mut dyn Programs) -> RebootNeeds {
    let mut needs = RebootNeeds::default();
    let order = root.at(reboot::wanted(state_dir));
    let is_recent = || {
        fs::metadata(&order)
            .and_then(|meta| meta.modified())
            .is_ok_and(|at| at.elapsed().is_ok_and(|age| age < ORDER_LIFE))
    };
    match capped::read_to_string(&order, capped::SHORT) {
        Ok(_) if !is_recent() => {
            needs.unknown.push("an earlier request to reboot this node has expired and is ignored".to_owned())
        }
        Ok(text) => {
            let line = text.lines().next().unwrap_or_default().trim();
            needs.ordered = Some(if line.is_empty() { "no reason is given".to_owned() } else { line.to_owned() });
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            let file = reboot::wanted(state_dir).display().to_string();
            needs
                .unknown
                .push(format!("cannot determine whether a rolling restart requested a reboot: {file}: {error}"))
        }
    }
    needs.reasons.extend(left_by_packages(root));
    if programs.has("needs-restarting") {
        match programs.run(&["needs-restarting", "-r"]) {
            Ok(answer) => match needs_restarting(&answer.out) {
                Some(Some(packages)) => needs.reasons.push(packages),
                Some(None) => {}
                None => needs.unknown.push(format!("needs-restarting -r: {}", answer.summary())),
            },
            Err(error) => needs.unknown.push(error),
        }
    }
    needs.reasons.extend(newer_kernel(root));
    for (role, pid) in jvms {
        if java_was_replaced(root, *pid) {
            needs.restarts.push(format!(
                "Java was updated after {role} (pid {pid}) started; no reboot is needed: restart the services with kafka-node roll restart"
            ));
        }
    }
    needs
}

/// The file that package managers create when a reboot is needed: Debian's, with a list of the packages that need it,
/// or SUSE's (`zypper needs-rebooting`).
fn left_by_packages(root: &HostRoot) -> Option<String> {
    let marks = ["/run/reboot-required", "/var/run/reboot-required", "/run/reboot-needed", "/var/run/reboot-needed"];
    let mark = marks.into_iter().find(|path| root.at(path).exists())?;
    let text = fs::read_to_string(root.at(format!("{mark}.pkgs"))).unwrap_or_default();
    let mut packages: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    packages.sort_unstable();
    packages.dedup();
    Some(match packages.is_empty() {
        true => format!("{mark} exists"),
        false => format!("{mark} exists, because of {}", named(&packages)),
    })
}

/// Parses the output of `needs-restarting -r` from yum-utils or dnf. Returns `None` if the output says neither yes nor
/// no (the exit code is 1 for errors too), otherwise the reason for a reboot, if there is one.
fn needs_restarting(output: &str) -> Option<Option<String>> {
    let lines = || output.lines().map(str::trim);
    if lines().any(|line| line.starts_with("Reboot is required")) {
        // Lines with packages: "  kernel -> 3.10.0-1160.el7" or "  * kernel".
        let packages = lines().filter_map(|line| match line.split_once(" -> ") {
            Some((name, _)) => Some(name.trim_start_matches("* ")),
            None => line.strip_prefix("* "),
        });
        let packages: Vec<&str> = packages.map(str::trim).collect();
        return Some(Some(match packages.is_empty() {
            true => "needs-restarting -r recommends a reboot".to_owned(),
            false => format!("needs-restarting -r recommends a reboot, because of {}", named(&packages)),
        }));
    }
    let no_reboot_lines = ["Reboot is probably not necessary", "Reboot should not be necessary"];
    lines().any(|line| no_reboot_lines.iter().any(|prefix| line.starts_with(prefix))).then_some(None)
}

/// The newest kernel that was installed since the boot, if it is newer than the running kernel and of the same kind.
fn newer_kernel(root: &HostRoot) -> Option<String> {
    let running = fs::read_to_string(root.at("/proc/sys/kernel/osrelease")).ok()?;
    let running = running.trim();
    let booted = boot_time(&root.at("/proc"))?;
    // depmod writes this file at the end of an installation. The directory that a removed kernel leaves behind does not
    // contain it.
    let installed =
        |entry: &fs::DirEntry| fs::metadata(entry.path().join("modules.dep")).and_then(|meta| meta.modified());
    let entries = fs::read_dir(root.at("/lib/modules")).ok()?.flatten();
    let since = entries.filter(|entry| installed(entry).is_ok_and(|installed| installed > booted));
    let names = since.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let newest = names.filter(|name| kind(name) == kind(running)).max_by_key(|name| Version::of(name))?;
    (Version::of(&newest) > Version::of(running))
        .then(|| format!("kernel {newest} is installed, but {running} is running"))
}

/// The letters of a kernel release: "elx" for every stock kernel of EL, "amd" and "cloudamd" for two kinds of Debian's.
/// The next boot would not select a kernel of another kind.
fn kind(release: &str) -> String {
    release.chars().filter(char::is_ascii_alphabetic).collect()
}

/// Whether the Java program of this process was replaced or removed, for example by an update.
fn java_was_replaced(root: &HostRoot, pid: i32) -> bool {
    fs::read_link(root.at(format!("/proc/{pid}/exe"))).is_ok_and(|exe| exe.to_string_lossy().ends_with(" (deleted)"))
}

fn named(packages: &[&str]) -> String {
    let mut named = Counted::default();
    packages.iter().for_each(|package| named.add(package));
    named.to_string()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::path::PathBuf;
    use std::time::{Duration, SystemTime};

    use tempfile::TempDir;

    use super::*;
    use crate::machine::programs::ProgramOutput;

    /// A machine that booted in 2026 with a CentOS 7 kernel, and needs no reboot.
    struct Machine {
        dir: TempDir,
        /// The output of `needs-restarting -r`; `None` if the program is not installed.
        says: Option<Result<&'static str, &'static str>>,
    }

    impl Programs for Machine {
        fn has(&self, name: &str) -> bool {
            name == "needs-restarting" && self.says.is_some()
        }

        fn run(&mut self, _: &[&str]) -> Result<ProgramOutput, String> {
            let output = self.says.unwrap_or(Err("not there"));
            output
                .map(|out| ProgramOutput { code: Some(1), out: out.to_owned(), err: String::new() })
                .map_err(str::to_owned)
        }
    }

    const BOOTED: u64 = 1_767_225_600;

    impl Machine {
        fn new() -> Machine {
            let machine = Machine { dir: tempfile::tempdir().expect("a directory"), says: None };
            machine.write("proc/sys/kernel/osrelease", "3.10.0-1160.118.1.el7.x86_64\n");
            machine.write("proc/stat", &format!("cpu 1 2\nbtime {BOOTED}\n"));
            machine.kernel("3.10.0-1160.118.1.el7.x86_64", -9);
            machine
        }

        fn write(&self, path: &str, text: &str) -> PathBuf {
            let path = self.dir.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("made");
            fs::write(&path, text).expect("written");
            path
        }

        /// Installs a kernel `after` seconds after the boot.
        fn kernel(&self, release: &str, after: i64) {
            let path = self.write(&format!("lib/modules/{release}/modules.dep"), "");
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(BOOTED.saturating_add_signed(after));
            fs::File::options().write(true).open(path).and_then(|file| file.set_modified(at)).expect("dated");
        }

        fn look(&mut self) -> RebootNeeds {
            let root = HostRoot { root: self.dir.path().to_owned(), environment: Vec::new() };
            let jvms = [(Role::ZooKeeper, 70), (Role::Kafka, 71)];
            look(&root, Path::new("/var/lib/kafka-node"), &jvms, self)
        }
    }

    #[test]
    fn a_machine_at_rest_needs_nothing() {
        let mut machine = Machine::new();
        machine.says =
            Some(Ok("No core libraries or services have been updated.\nReboot is probably not necessary.\n"));
        assert_eq!(machine.look(), RebootNeeds::default());
        machine.says = Some(Ok(
            "No core libraries or services have been updated since boot-up.\nReboot should not be necessary.\n",
        ));
        assert_eq!(machine.look(), RebootNeeds::default());
        assert!(!machine.look().any());
    }

    #[test]
    fn the_order_of_a_roll_is_passed_on_in_its_words() {
        let mut machine = Machine::new();
        let path = machine.write("var/lib/kafka-node/reboot-wanted", "roll 7 of root on kafkanode2\n");
        assert_eq!(machine.look().ordered.as_deref(), Some("roll 7 of root on kafkanode2"));
        fs::write(&path, "").expect("emptied");
        assert!(machine.look().any());
        let file = fs::File::options().write(true).open(&path).expect("the order");
        file.set_modified(std::time::SystemTime::now() - ORDER_LIFE).expect("aged");
        assert!(!machine.look().any(), "the safety check that allowed this order is out of date");
    }

    #[test]
    fn debians_mark_is_seen_with_its_packages() {
        let mut machine = Machine::new();
        machine.write("var/run/reboot-required", "*** System restart required ***\n");
        assert_eq!(machine.look().reasons, ["/var/run/reboot-required exists"]);
        machine.write("run/reboot-required", "");
        machine.write("run/reboot-required.pkgs", "linux-base\nlibc6\nlinux-base\n");
        assert_eq!(machine.look().reasons, ["/run/reboot-required exists, because of libc6, linux-base"]);
    }

    #[test]
    fn suses_mark_is_seen() {
        let mut machine = Machine::new();
        machine.write("run/reboot-needed", "");
        assert_eq!(machine.look().reasons, ["/run/reboot-needed exists"]);
    }

    #[test]
    fn needs_restarting_is_read_by_its_words() {
        let mut machine = Machine::new();
        let old = "Core libraries or services have been updated:\n  kernel -> 3.10.0-1160.119.1.el7\n  glibc -> 2.17-326.el7_9\n\n\
                   Reboot is required to ensure that your system benefits from these updates.\n\nMore information:\nhttps://example\n";
        machine.says = Some(Ok(old));
        assert_eq!(machine.look().reasons, ["needs-restarting -r recommends a reboot, because of kernel, glibc"]);
        let new = "Core libraries or services have been updated since boot-up:\n  * a\n  * b\n  * c\n  * d\n  * e\n  * f\n  * g\n  * h\n  * i\n  * j\n  * k\n\n\
                   Reboot is required to fully utilize these updates.\nMore information: https://example\n";
        machine.says = Some(Ok(new));
        assert_eq!(
            machine.look().reasons,
            ["needs-restarting -r recommends a reboot, because of a, b, c, d, e, f, g, h, i, j and 1 more"]
        );
        for says in
            [Ok("Traceback (most recent call last):\nRepoError\n"), Ok(""), Err("needs-restarting does not end")]
        {
            machine.says = Some(says);
            let needs = machine.look();
            assert_eq!((needs.reasons.len(), needs.unknown.len()), (0, 1), "{needs:?}");
        }
    }

    #[test]
    fn a_kernel_counts_if_a_reboot_would_start_it_and_did_not_already() {
        let mut machine = Machine::new();
        for (release, after) in [
            // Older; newer but of another kind (two); newer, but the last boot did not select it.
            ("3.10.0-957.el7.x86_64", 60),
            ("5.4.278-1.el7.elrepo.x86_64", 60),
            ("3.10.0-1160.119.1.el7.x86_64.debug", 60),
            ("3.10.0-1160.120.1.el7.x86_64", -60),
        ] {
            machine.kernel(release, after);
            assert_eq!(machine.look().reasons, [""; 0], "{release}");
        }
        machine.kernel("3.10.0-1160.119.1.el7.x86_64", 60);
        machine.kernel("3.10.0-1160.2.1.el7.x86_64", 60);
        let reason = "kernel 3.10.0-1160.119.1.el7.x86_64 is installed, but 3.10.0-1160.118.1.el7.x86_64 is running";
        assert_eq!(machine.look().reasons, [reason]);
        fs::remove_file(machine.dir.path().join("lib/modules/3.10.0-1160.119.1.el7.x86_64/modules.dep"))
            .expect("removed");
        assert_eq!(machine.look().reasons, [""; 0]);
    }

    #[test]
    fn a_replaced_java_needs_a_restart_and_no_reboot() {
        let mut machine = Machine::new();
        for (pid, exe) in [(70, "/usr/lib/jvm/java-11/bin/java"), (71, "/usr/lib/jvm/java-11/bin/java (deleted)")] {
            let dir = machine.dir.path().join(format!("proc/{pid}"));
            fs::create_dir_all(&dir).expect("made");
            symlink(exe, dir.join("exe")).expect("linked");
        }
        let needs = machine.look();
        assert!(!needs.any(), "{needs:?}");
        assert_eq!(needs.restarts.len(), 1, "{needs:?}");
        assert!(needs.restarts[0].starts_with("Java was updated after kafka (pid 71) started; no reboot is needed"));
    }
}
