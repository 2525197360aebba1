//! Whether the unit in whose cgroup a JVM runs is the JVM's own. A takeover blocks, disables and stops that unit, and
//! the way back starts it.
//!
//! A JVM also stays in the cgroup of whatever has started it once: sshd, cron, cloud-init, the agent of Salt or Puppet.
//! Such a unit has other work, and its start would not bring the JVM back.

use super::import::unit::is_named;
use super::surroundings::Settings;

/// systemd's own units for other people's programs. A JVM can be their main process, or its child.
const OF_SYSTEMD: [&str; 2] = ["rc-local.", "user@"];

/// What is known about a JVM and the unit of its cgroup.
#[derive(Clone, Debug, Default)]
pub struct Cgroup {
    pub unit: String,
    /// The section `[Service]` of the unit.
    pub settings: Settings,
    /// The JVM is the unit's main process, or a child of it.
    pub is_main: bool,
    /// The unit's start has led to the JVM: its scripts name a service, or the JVM began while the unit was starting.
    pub is_started_by_unit: bool,
}

impl Cgroup {
    pub fn is_own(&self) -> bool {
        if OF_SYSTEMD.iter().any(|name| self.unit.starts_with(name)) {
            return false;
        }
        let is_named = self.values("ExecStart").chain([""]).any(|command| is_named(&self.unit, command));
        // cloud-init starts a JVM during its own start too, but leaves it running at its stop.
        let spares_processes = matches!(self.values("KillMode").last(), Some("process" | "none"));
        let stops_it = !spares_processes || self.values("ExecStop").next().is_some();
        self.is_main || is_named || self.is_started_by_unit && stops_it
    }

    fn values(&self, key: &'static str) -> impl Iterator<Item = &str> {
        self.settings.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::takeover::import::unit::settings;

    #[test]
    fn a_unit_that_has_only_started_a_jvm_once_is_not_its_own() {
        // The unit, its settings, whether the JVM is its main process, whether its start has led to it, and the result.
        for (unit, lines, is_main, is_started_by_unit, is_own) in [
            ("bus", "ExecStart=/bin/up;KillMode=process", true, false, true),
            ("bus", "ExecStart=/bin/up", false, true, true),
            ("bus", "ExecStart=/opt/bin/zkServer.sh start;KillMode=none", false, false, true),
            ("kafka", "", false, false, true),
            ("bitnami", "ExecStart=/bin/ctl start;ExecStop=/bin/ctl stop;KillMode=process", false, true, true),
            ("ambari-agent", "ExecStart=/bin/ctl start;ExecStop=/bin/ctl stop;KillMode=process", false, false, false),
            ("cloud-final", "ExecStart=/usr/bin/cloud-init modules;KillMode=process", false, true, false),
            ("salt-minion", "ExecStart=/usr/bin/salt-minion", false, false, false),
            ("rc-local", "ExecStart=/etc/rc.local start", true, true, false),
            ("user@1000", "ExecStart=/lib/systemd/systemd --user", true, false, false),
        ] {
            let unit = format!("{unit}.service");
            let settings = settings(&unit, &format!("[Service]\n{}", lines.replace(';', "\n")), "[Service]");
            let cgroup = Cgroup { unit, settings, is_main, is_started_by_unit };
            assert_eq!(cgroup.is_own(), is_own, "{cgroup:?}");
        }
    }
}
