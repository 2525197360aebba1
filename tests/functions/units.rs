//! Checks the unit files against the directives that systemd 219 knows. A directive that it rejects, or interprets
//! differently, would otherwise fail only on CentOS 7, at boot.

use std::path::Path;

/// The part of the service's unit that only later versions of systemd read.
const LATER: &str = "systemd-231.conf";
/// The units in addition to that of the service.
const BESIDE: [&str; 11] = [
    "kafka-node-reboot.service",
    "kafka-node-reboot.path",
    "kafka-node-reboot.timer",
    "kafka-node-directories.service",
    "kafka-node-sweep.service",
    "kafka-node-backup.service",
    "kafka-node-backup.timer",
    "kafka-node-setup.socket",
    "kafka-node-setup@.service",
    "kafka-node-reload.path",
    "kafka-node-reload.service",
];

/// A directive that a unit may contain.
struct Allowed {
    section: &'static str,
    name: &'static str,
    /// The version of systemd that introduced it; 0 for versions that are no longer in use.
    since: u16,
    /// Why it can be used with 219: how 219 interprets it, or how the unit works without it.
    reason: &'static str,
}

const fn unit_(name: &'static str, since: u16, reason: &'static str) -> Allowed {
    Allowed { section: "[Unit]", name, since, reason }
}

const fn path(name: &'static str, since: u16, reason: &'static str) -> Allowed {
    Allowed { section: "[Path]", name, since, reason }
}

const fn socket(name: &'static str, since: u16, reason: &'static str) -> Allowed {
    Allowed { section: "[Socket]", name, since, reason }
}

const fn timer(name: &'static str, since: u16, reason: &'static str) -> Allowed {
    Allowed { section: "[Timer]", name, since, reason }
}

const fn service(name: &'static str, since: u16, reason: &'static str) -> Allowed {
    Allowed { section: "[Service]", name, since, reason }
}

/// The directives that 219 knows.
const KNOWN_TO_219: &[Allowed] = &[
    unit_("Description", 0, "for people"),
    unit_("Documentation", 0, "for people"),
    unit_("Wants", 0, "a wish, never a requirement"),
    unit_("After", 0, "order alone"),
    unit_("DefaultDependencies", 0, "no: a socket need not precede sockets.target"),
    socket("ListenStream", 0, "a path"),
    socket("SocketUser", 214, "by name"),
    socket("SocketMode", 0, "octal"),
    socket("Accept", 0, "an instance of the template with the socket's name"),
    socket("MaxConnections", 0, "more are refused"),
    service("StandardInput", 0, "socket"),
    service("StandardOutput", 0, "socket"),
    service("StandardError", 0, "journal"),
    service("Type", 0, "notify; oneshot"),
    service("NotifyAccess", 0, "main"),
    service("ExecStartPost", 0, "the backup clears its mark after a success"),
    service("ExecStartPre", 0, "the same as ExecStart"),
    service("ExecStart", 0, "without a prefix, or with -"),
    service("ExecReload", 0, "with $MAINPID"),
    service("RemainAfterExit", 0, "a unit without a process stays active, so that a shutdown stops it"),
    service("ExecStop", 0, "runs only for a unit that has started"),
    service("ExecStopPost", 0, "runs after a crash too; the sweep has a mark of its own of an intended stop"),
    service("EnvironmentFile", 0, "with the prefix -"),
    service("User", 0, "by name"),
    service("Group", 0, "by name"),
    service("SupplementaryGroups", 0, "by name; the group is in every distribution's first /etc/group"),
    service("UMask", 0, "octal"),
    service("WatchdogSec", 0, "counts from READY=1 on"),
    service("Restart", 0, "always: the result of a watchdog's kill is a signal"),
    service("RestartSec", 0, "in seconds"),
    service("RestartPreventExitStatus", 189, "codes by number"),
    service("SuccessExitStatus", 189, "codes by number"),
    service(
        "StartLimitInterval",
        0,
        "in [Service], and not ...IntervalSec in [Unit], until 230; later ones still take it",
    ),
    service("TimeoutStartSec", 188, "0 is no limit; infinity is none at all"),
    service("TimeoutStopSec", 188, "a number of seconds; infinity is none at all"),
    service("KillMode", 0, "process: the JVMs live on"),
    service("LimitNOFILE", 0, "soft and hard"),
    service("LimitNPROC", 0, "soft and hard"),
    service("OOMScoreAdjust", 0, "inherited"),
    service("CapabilityBoundingSet", 0, "empty: none"),
    service("ProtectSystem", 214, "full; strict only from 232 on"),
    service("ProtectHome", 214, "read-only"),
    service("DevicePolicy", 208, "closed: null, zero, full, random, urandom, /dev/tty, terminals of remote logins"),
    service("DeviceAllow", 208, "by path, and char- with a name of /proc/devices"),
    path("PathExists", 0, "looked at again whenever the service has ended"),
    path("PathChanged", 0, "also when the file is created"),
    path("Unit", 0, "by name"),
    timer("OnCalendar", 196, "minutes and hours alone"),
    timer("AccuracySec", 209, "a moment of its own for each machine, always the same"),
    timer("Unit", 0, "by name"),
];

/// Directives that 219 knows but that its unit must not contain. They imply NoNewPrivileges= for a service with User=.
/// Then SELinux allows no change of domain before Linux 4.14, and the JVMs would run in init_t, where they may not
/// execute compiled code.
const NO_NEW_PRIVILEGES: [&str; 4] =
    ["NoNewPrivileges", "RestrictAddressFamilies", "SystemCallArchitectures", "SystemCallErrorNumber"];

/// Directives that 219 does not know and that its unit does not contain, with the reason why the unit works without
/// them.
const UNKNOWN_TO_219: &[Allowed] = &[
    service("SystemCallFilter", 231, "its groups: no capability for any of these calls"),
    service("OOMPolicy", 243, "before it the unit went on after a kill for memory anyway"),
    service("ProtectKernelTunables", 232, "the user owns none of these files"),
    service("ProtectKernelModules", 232, "no capability to load one"),
    service("ProtectControlGroups", 232, "the user owns none of these files"),
    service("ProtectClock", 245, "no capability to set it"),
    service("ProtectProc", 247, "it sees other users' processes, and may touch none"),
    service("RestrictNamespaces", 233, "CentOS 7 lets no user make one, by its own default"),
    service("RestrictRealtime", 231, "LimitRTPRIO is 0 by default"),
    service("RestrictSUIDSGID", 242, "a file of kafka's own user at most"),
    service("LockPersonality", 235, "the user's own processes at most"),
];

const INSTALL: Allowed =
    Allowed { section: "[Install]", name: "WantedBy", since: 0, reason: "started by the machine's ordinary start" };

/// Directives that would improve the exposure but break a node.
const NEVER: &[(&str, &str)] = &[
    ("PrivateTmp", "jps and jstat look into /tmp/hsperfdata_kafka"),
    ("RuntimeDirectory", "219 deletes it between a crash and the restart"),
    ("PermissionsStartOnly", "nothing here runs as root"),
    ("RequiresMountsFor", "a disk that comes late would fail the start for ever"),
    ("MemoryDenyWriteExecute", "a JVM compiles to memory"),
    ("PrivateDevices", "/dev/kmsg tells whom the kernel killed for memory"),
    ("ProtectKernelLogs", "/dev/kmsg tells whom the kernel killed for memory"),
    ("ProtectHostname", "a node is found by its name, which may change while it runs"),
    ("ProcSubset", "a JVM measures the machine in /proc/meminfo and /proc/cpuinfo"),
    ("PrivateNetwork", "it serves"),
    ("PrivateUsers", "owners of files and of the socket's callers would be nobody"),
    ("RemoveIPC", "clears away between a crash and the restart what living JVMs use"),
    ("LimitCORE", "a core that is piped to a program needs none, and one in a file has the size of a heap"),
];

#[test]
fn every_directive_stands_where_only_managers_read_it_that_know_it() {
    let units = [&["kafka-node.service"], &BESIDE[..]].concat();
    let known: Vec<&Allowed> = KNOWN_TO_219.iter().chain([&INSTALL]).collect();
    let implied = NO_NEW_PRIVILEGES.map(|name| service(name, 0, "a service of another user gains nothing without it"));
    for (files, allowed) in [(units, known), (vec![LATER], UNKNOWN_TO_219.iter().chain(&implied).collect())] {
        let used: Vec<Directive> = files.iter().copied().flat_map(directives_of).collect();
        for Directive { section, name, .. } in &used {
            assert!(
                allowed.iter().any(|allowed| allowed.section == section && allowed.name == name),
                "{files:?} {section} {name}: look up since when it exists, and add it to the list of its file"
            );
        }
        for Allowed { section, name, reason, .. } in &allowed {
            assert!(
                used.iter().any(|directive| directive.section == *section && directive.name == *name),
                "{section} {name} is not in {files:?} any more: strike it from the list"
            );
            assert!(!reason.is_empty(), "{name}");
        }
    }
    assert!(KNOWN_TO_219.iter().all(|allowed| allowed.since <= 219));
    assert!(UNKNOWN_TO_219.iter().all(|allowed| allowed.since > 219));
}

#[test]
fn system_calls_are_refused_and_never_listed_as_allowed() {
    let value = value_of("SystemCallFilter");
    // systemd ignores unknown groups. From a list of allowed groups nothing would remain.
    let groups = value.strip_prefix('~').expect("a list of what is refused");
    assert!(groups.split(' ').all(|group| group.starts_with('@')), "{value}");
    for needed in ["@resources", "@debug", "@process", "@memlock", "@ipc", "@io-event", "@system-service"] {
        assert!(!groups.split(' ').any(|group| group == needed), "{needed}: NUMA, profilers, or the JVM itself");
    }
    assert_eq!(value_of("SystemCallErrorNumber"), "EPERM", "without it a refused call kills the JVM");
    assert_eq!(value_of("NoNewPrivileges"), "yes");
    for family in ["AF_UNIX", "AF_INET", "AF_INET6", "AF_NETLINK"] {
        assert!(value_of("RestrictAddressFamilies").split(' ').any(|allowed| allowed == family), "{family}");
    }
}

#[test]
fn the_kernels_log_can_be_read_and_every_terminal_written() {
    let allowed = directives().into_iter().filter(|directive| directive.name == "DeviceAllow");
    assert!(allowed.map(|directive| directive.value).eq(["/dev/kmsg r", "char-tty w"]));
}

#[test]
fn the_service_changes_its_selinux_domain_on_centos_7() {
    for Directive { name, .. } in directives_of("kafka-node.service") {
        // The settings for which systemd 219 to 257 set NoNewPrivileges (`core/execute.c`,
        // `context_has_no_new_privileges`).
        let implies =
            ["SystemCall", "Restrict", "NoNewPrivileges", "PrivateDevices", "ProtectKernel", "LockPersonality"];
        assert!(!implies.iter().any(|start| name.starts_with(start)), "{name}");
    }
}

#[test]
fn every_directive_says_why_it_is_there() {
    for unit in [&["kafka-node.service", LATER], &BESIDE[..]].concat() {
        for Directive { name, reasoned, .. } in directives_of(unit) {
            assert!(reasoned, "{unit}: {name} has no comment on the line before it");
        }
    }
}

#[test]
fn values_that_219_reads_otherwise_are_not_used() {
    for Directive { name, value, .. } in directives().into_iter().chain(BESIDE.into_iter().flat_map(directives_of)) {
        assert!(!value.contains("infinity"), "{name}: 219 takes infinity for no time at all; write 0");
        assert!(
            !name.starts_with("Exec") || !value.starts_with(['+', '!', ':']),
            "{name}: 219 knows the prefixes - and @ only"
        );
    }
    assert_eq!(value_of("TimeoutStartSec"), "0");
    assert_ne!(value_of("ProtectSystem"), "strict");
    assert_eq!(value_of("TimeoutStopSec"), "0", "a stop that makes progress has no time limit");
}

#[test]
fn the_promises_of_the_unit_hold() {
    assert_eq!(value_of("Type"), "notify");
    assert_eq!(value_of("NotifyAccess"), "main");
    assert_eq!(value_of("KillMode"), "process");
    assert_eq!(value_of("Restart"), "always");
    // The exit codes for an invalid configuration, and for a stop that an operator requested. The second one is also a
    // success.
    assert_eq!(value_of("RestartPreventExitStatus"), "78 3");
    assert_eq!(value_of("SuccessExitStatus"), "143 3");
    assert_eq!(value_of("StartLimitInterval"), "0");
    assert_eq!(value_of("User"), "kafka");
    assert_eq!(value_of("OOMPolicy"), "continue");
    assert!(value_of("LimitNOFILE").parse::<u64>().expect("a number") >= 100_000);
    for (absent, why) in NEVER {
        assert!(directives().iter().all(|directive| directive.name != *absent), "{absent}: {why}");
    }
}

#[test]
fn a_roll_reboots_by_the_path_unit_and_nothing_reboots_unasked() {
    let of = |unit: &str, name: &str| -> Vec<String> {
        let found = directives_of(unit).into_iter().filter(|directive| directive.name == name);
        found.map(|directive| directive.value).collect()
    };
    assert!(names("Wants", "kafka-node-reboot.path"), "a roll would wait for ever");
    let outlives = |name: &str| names("After", name);
    assert!(outlives("dbus.service"), "systemd is asked through it in a stop");
    let login = ["sshd.service", "ssh.service", "systemd-user-sessions.service"];
    assert!(login.into_iter().all(outlives), "a held reboot would lock the operator out");
    assert_eq!(value_of("SupplementaryGroups"), "tty", "wall reaches nobody without it");
    let [service, path, timer, ..] = BESIDE;
    let file = "/var/lib/kafka-node/reboot-wanted";
    assert_eq!(of(path, "PathExists"), [file]);
    assert_eq!([of(path, "Unit"), of(timer, "Unit")], [[service], [service]]);
    assert_eq!(of(service, "ExecStart"), ["/usr/bin/kafka-node reboot --if-needed"]);
    // If the file remained, the path unit would start the service again immediately, forever.
    assert_eq!(of(service, "ExecStopPost"), [format!("-/bin/rm -f {file}")]);
    assert_eq!(of(service, "SuccessExitStatus"), ["75 SIGTERM"]);
    assert_eq!((of(service, "User"), of(service, "WantedBy")), (vec![], vec![]));
    let preset = read("config/kafka-node.preset");
    assert!(preset.lines().any(|line| line == format!("disable {timer}")), "{preset}");
}

#[test]
fn a_refused_reload_fails_and_its_result_is_cleared_afterwards() {
    let of = |unit: &str, name: &str| -> Vec<String> {
        directives_of(unit).into_iter().filter(|it| it.name == name).map(|it| it.value).collect()
    };
    let [.., path, service] = BESIDE;
    let reload = of("kafka-node.service", "ExecReload");
    assert_eq!(reload[0], format!("-/bin/touch {}", of(path, "PathChanged")[0]), "no command runs after a failed one");
    assert_eq!(reload[1], "/usr/bin/kafka-node check --reload");
    assert!(names("Wants", path));
    assert_eq!([of(path, "Unit"), of(service, "After")], [[service], ["kafka-node.service"]]);
    let start = of(service, "ExecStart").concat();
    let script = start.strip_prefix("/bin/sh -c \"").and_then(|rest| rest.strip_suffix('"')).expect("a shell command");
    let reset = "reset-failed kafka-node.service\n";
    // A unit that has really failed stays failed.
    for (is_active, result, status, expected) in [
        (true, "success", 0, ""),
        (true, "exit-code", 0, reset),
        (false, "exit-code", 0, reset), // a clean stop came first
        (false, "exit-code", 3, reset),
        (false, "exit-code", 1, ""),
        (false, "exit-code", 78, ""),
        (false, "resources", 0, ""),
    ] {
        let show = format!("echo Result={result}; echo ExecMainStatus={status}");
        let cases = format!("is-active) {is_active};; show) {show};; *) echo $*;;");
        let stub = format!("systemctl() {{ case $1 in {cases} esac; }}; {script}");
        let output = std::process::Command::new("/bin/sh").args(["-c", &stub]).output().expect("a shell");
        assert_eq!((String::from_utf8_lossy(&output.stdout).as_ref(), output.status.success()), (expected, true));
    }
}

#[test]
fn only_the_service_can_ask_the_root_unit_and_cannot_replace_its_socket() {
    let [.., socket, _, _, _] = BESIDE;
    let of = |name: &str| directives_of(socket).into_iter().find(|it| it.name == name).expect(name).value;
    assert!(names("Wants", socket));
    assert_eq!([of("SocketUser"), of("SocketMode")], [value_of("User"), "0600".to_owned()]);
    assert_eq!(of("ListenStream"), "/run/kafka-node-setup.socket");
}

#[test]
fn root_creates_the_directories_before_each_start_and_after_the_users_are_known() {
    let unit = "kafka-node-directories.service";
    assert!(names("Wants", unit) && names("After", unit) && names("After", "nss-user-lookup.target"));
    let of = |name: &str| directives_of(unit).into_iter().find(|it| it.name == name).map(|it| it.value);
    assert_eq!(of("ExecStart").as_deref(), Some("-/usr/bin/kafka-node setup-directories"));
    assert!(of("After").is_some_and(|units| units.contains("nss-user-lookup.target")));
    assert_eq!([of("RemainAfterExit"), of("User"), of("StartLimitInterval")], [None, None, Some("0".to_owned())]);
}

#[test]
fn a_shutdown_sweeps_after_the_service_and_before_its_disks_and_network() {
    let unit = "kafka-node-sweep.service";
    assert!(names("Wants", unit) && names("After", unit));
    let of =
        |name: &str| Vec::from_iter(directives_of(unit).into_iter().filter(|it| it.name == name).map(|it| it.value));
    assert_eq!(
        [of("ExecStop"), of("User"), of("SupplementaryGroups"), of("TimeoutStopSec")],
        ["ExecStopPost", "User", "SupplementaryGroups", "TimeoutStopSec"].map(|it| [value_of(it)])
    );
    assert_eq!(of("RemainAfterExit"), ["yes"]);
    assert!(
        ["network-online.target", "data.mount", "dbus.service", "sshd.service"]
            .iter()
            .all(|it| of("After").concat().contains(it))
    );
}

#[test]
fn tmpfiles_make_the_directories_the_default_configuration_names() {
    let text = read("units/kafka-node.tmpfiles");
    let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(
        lines,
        [
            "d /run/kafka-node 0755 kafka kafka -",
            "d /var/lib/kafka-node 0750 kafka kafka -",
            "d /var/cache/kafka-node 0750 kafka kafka -",
        ]
    );
}

struct Directive {
    section: String,
    name: String,
    value: String,
    /// There is a comment directly before it.
    reasoned: bool,
}

fn directives() -> Vec<Directive> {
    ["kafka-node.service", LATER].into_iter().flat_map(directives_of).collect()
}

fn directives_of(unit: &str) -> Vec<Directive> {
    let text = read(&format!("units/{unit}"));
    let (mut all, mut section, mut before) = (Vec::new(), "", "");
    for line in text.lines() {
        if line.starts_with('[') {
            section = line;
        } else if let (false, Some((name, value))) = (line.starts_with('#'), line.split_once('=')) {
            all.push(Directive {
                section: section.to_owned(),
                name: name.to_owned(),
                value: value.to_owned(),
                reasoned: before.starts_with('#'),
            });
        } else {
            assert!(line.is_empty() || line.starts_with('#'), "neither comment nor directive: {line}");
        }
        before = line;
    }
    all
}

/// Whether the service's unit lists `unit` in a directive with this name.
fn names(name: &str, unit: &str) -> bool {
    directives().iter().any(|it| it.name == name && it.value.split(' ').any(|listed| listed == unit))
}

fn value_of(name: &str) -> String {
    let values: Vec<String> = directives().into_iter().filter(|d| d.name == name).map(|d| d.value).collect();
    assert_eq!(values.len(), 1, "{name}: {values:?}");
    values.concat()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}
