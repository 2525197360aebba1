//! What systemd has tied to an old unit, in both directions, and the drop-ins that carry it over.
//!
//! The old unit gets a condition that fails while kafka-node is enabled. systemd counts a start with a failed condition
//! as a success, so a unit that requires the old one still starts. `systemctl mask` would make it fail, and is impossible
//! for a file in `/etc/systemd/system`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::steps::UNIT;

/// The properties of a unit that [`Ties::ask`] reads. systemd leaves out those that its version lacks.
pub const PROPERTIES: &str = "LoadState,ActiveState,Names,Requires,Requisite,Wants,BindsTo,After,Before,RequiredBy,\
                              RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo";
const NEEDS: [&str; 4] = ["Requires", "Requisite", "Wants", "BindsTo"];
/// A stop of a unit also stops the units in these properties.
const FOLLOWERS: [&str; 5] = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];
/// What every service follows, or `kafka-node.service` does already.
const USUAL: &str = "sysinit.target basic.target local-fs.target remote-fs.target network.target network-online.target \
                     nss-lookup.target time-sync.target syslog.target shutdown.target -.mount tmp.mount \
                     systemd-journald.socket systemd-tmpfiles-setup.service systemd-remount-fs.service";
/// The targets of a boot. The first one follows `kafka-node.service`.
const BOOT: [&str; 3] = ["multi-user.target", "graphical.target", "default.target"];

/// The drop-in of `kafka-node.service` with what the old units needed.
const NEEDS_DROP_IN: &str = "/etc/systemd/system/kafka-node.service.d/takeover.conf";
/// The same order for the unit that stops the JVMs if no supervisor runs.
const SWEEP_DROP_IN: &str = "/etc/systemd/system/kafka-node-sweep.service.d/takeover.conf";
const HEAD: &str = "# Written by kafka-node takeover; takeover --back removes it.";

/// Returns the output of `systemctl show` for a unit, with [`PROPERTIES`].
pub type Show<'a> = &'a mut dyn FnMut(&str) -> Result<String, String>;

/// The ties of one old unit. They are a part of the record, because a takeover changes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ties {
    /// The units that start with it.
    pub wants: BTreeSet<String>,
    /// The units that start before it.
    pub after: BTreeSet<String>,
    /// Units that started before it, but follow a replaced unit or the boot. An order after them would be a cycle.
    pub unordered: BTreeSet<String>,
    /// The units that stop with it.
    pub dependents: BTreeSet<String>,
    /// Those of them that ran before the takeover, until it has started them again.
    pub stopped: BTreeSet<String>,
    /// Those of them that run only while the old unit itself is active.
    pub bound: BTreeSet<String>,
    /// Units that start after it if both start, but do not ask for it.
    pub followers: BTreeSet<String>,
    /// Its name and its aliases.
    #[serde(skip)]
    pub names: Vec<String>,
    /// Links by which systemd and the dependents find it, and which `systemctl disable` deletes, with their targets.
    pub links: BTreeMap<PathBuf, PathBuf>,
}

/// Whether it goes without saying that a service starts after this unit.
pub fn is_usual(unit: &str) -> bool {
    USUAL.split_whitespace().chain(BOOT).any(|usual| usual == unit) || unit.ends_with(".slice")
}

/// The units that systemd was asked about.
struct Units<'a> {
    show: Show<'a>,
    shown: BTreeMap<String, String>,
}

impl Units<'_> {
    /// The words of these properties of a unit.
    fn words(&mut self, unit: &str, properties: &[&str]) -> Result<BTreeSet<String>, String> {
        if !self.shown.contains_key(unit) {
            self.shown.insert(unit.to_owned(), (self.show)(unit)?);
        }
        let lines = self.shown.get(unit).into_iter().flat_map(|text| text.lines());
        let values = lines.filter_map(|line| line.split_once('=')).filter(|(key, _)| properties.contains(key));
        // Later versions of systemd quote a name with an escape, such as that of `/data-1`.
        let name = |word: &str| match word.strip_prefix('"').and_then(|word| word.strip_suffix('"')) {
            Some(quoted) => quoted.replace(r"\\", r"\"),
            None => word.to_owned(),
        };
        Ok(values.flat_map(|(_, value)| value.split_whitespace()).map(name).collect())
    }

    /// All units that these properties lead to, directly or not, except through those in `ends`.
    fn reached(&mut self, from: &[&str], properties: &[&str], ends: &[&str]) -> Result<BTreeSet<String>, String> {
        let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(from.iter().map(|unit| (*unit).to_owned())));
        while let Some(unit) = open.pop() {
            let next = self.words(&unit, properties)?.into_iter().filter(|unit| !ends.contains(&unit.as_str()));
            open.extend(next.filter(|unit| found.insert(unit.clone())));
        }
        Ok(found)
    }

    /// The other units in these properties that exist, and that kafka-node does not follow anyway.
    fn others(&mut self, unit: &str, properties: &[&str], ours: &[&str]) -> Result<BTreeSet<String>, String> {
        let mut found = BTreeSet::new();
        for other in self.words(unit, properties)? {
            if !is_usual(&other)
                && !ours.contains(&other.as_str())
                && self.words(&other, &["LoadState"])?.contains("loaded")
            {
                found.insert(other);
            }
        }
        Ok(found)
    }
}

impl Ties {
    /// Asks systemd about `unit`, one of the `replaced` ones.
    pub fn ask(unit: &str, replaced: &[&str], show: Show<'_>) -> Result<Ties, String> {
        let mut units = Units { show, shown: BTreeMap::new() };
        let ours = [replaced, &[UNIT]].concat();
        let ours_and_boot = [&ours[..], &BOOT].concat();
        let mut ties = Ties {
            wants: units.others(unit, &NEEDS, &ours)?,
            dependents: units.reached(&[unit], &FOLLOWERS, &ours_and_boot)?,
            followers: units.others(unit, &["Before"], &ours)?,
            names: Vec::from_iter(units.words(unit, &["Names"])?),
            ..Ties::default()
        };
        let earlier = units.others(unit, &["After"], &ours)?;
        if !earlier.is_empty() {
            let later = units.reached(&ours_and_boot, &["Before"], &[])?;
            (ties.unordered, ties.after) = earlier.into_iter().partition(|unit| later.contains(unit));
        }
        ties.followers.retain(|follower| !ties.dependents.contains(follower) && !follower.ends_with(".target"));
        for dependent in &ties.dependents {
            let state = units.words(dependent, &["ActiveState"])?;
            if ["active", "activating", "reloading"].iter().any(|running| state.contains(*running)) {
                ties.stopped.insert(dependent.clone());
            }
            if units.words(dependent, &["BindsTo", "Requisite"])?.contains(unit) {
                ties.bound.insert(dependent.clone());
            }
        }
        Ok(ties)
    }

    /// Adds what systemd says `now` about the dependents. They may have started or changed since the record was written.
    pub fn update(&mut self, now: Ties) {
        self.stopped.extend(now.stopped);
        (self.dependents, self.bound) = (now.dependents, now.bound);
    }

    /// What a takeover does with the ties of `unit`: pairs of a fact and its consequence.
    pub fn notes(&self, unit: &str) -> Vec<(String, String)> {
        let needed = &self.wants | &self.after;
        let kinds = [
            (
                &needed,
                format!("{unit} starts with or after"),
                format!("takeover carries that over, as Wants= and After= in {NEEDS_DROP_IN}; without takeover, write such a drop-in yourself"),
            ),
            (
                &self.unordered,
                format!("{unit} starts after"),
                "kafka-node cannot wait for such a unit, because that itself waits for a replaced one, or for the end of the boot".to_owned(),
            ),
            (
                &(&self.dependents - &self.bound),
                format!("a stop of {unit} also stops"),
                format!("takeover starts those again that run now. From then on they wait for kafka-node at a boot, but do not stop with it. Without takeover, they would start {unit} beside kafka-node"),
            ),
            (
                &self.bound,
                format!("BindsTo= or Requisite= ties to {unit}:"),
                "such a unit cannot run after a takeover: first replace that line by Requires=, and run systemctl daemon-reload".to_owned(),
            ),
            (
                &self.followers,
                format!("{unit} starts before"),
                format!("that order ends; to keep it, add After={UNIT} to each of them"),
            ),
        ];
        let kinds = kinds.into_iter().filter(|(units, ..)| !units.is_empty());
        kinds.map(|(units, fact, consequence)| (format!("{fact} {}", list(units, ", ")), consequence)).collect()
    }
}

fn list(units: &BTreeSet<String>, separator: &str) -> String {
    Vec::from_iter(units.iter().map(String::as_str)).join(separator)
}

/// The path and the text of the drop-in that keeps an old unit from starting. The link in its condition exists while
/// kafka-node is enabled and installed. By the order, units that wait for the old one wait for kafka-node.
pub fn block(unit: &str) -> (PathBuf, String) {
    let text = format!(
        "{HEAD}\n[Unit]\nConditionPathExists=!/etc/systemd/system/multi-user.target.wants/{UNIT}\nAfter={UNIT}\n"
    );
    (format!("/etc/systemd/system/{unit}.d/kafka-node.conf").into(), text)
}

/// The path and the text of each drop-in with what the old units needed. With `Requires=`, a failure of such a unit would
/// stop Kafka without the safety check.
pub fn needs<'a>(all: impl Iterator<Item = &'a Ties>) -> Vec<(PathBuf, String)> {
    let (mut wants, mut after) = (BTreeSet::new(), BTreeSet::new());
    for ties in all {
        wants.extend(ties.wants.iter().cloned());
        after.extend(ties.after.iter().cloned());
    }
    let line = |key: &str, units: &BTreeSet<String>| {
        if units.is_empty() { String::new() } else { format!("{key}={}\n", list(units, " ")) }
    };
    let wants = line("Wants", &wants);
    let after = line("After", &after);
    let drop_ins = [(NEEDS_DROP_IN, wants + &after), (SWEEP_DROP_IN, after)].into_iter();
    let drop_ins = drop_ins.filter(|(_, lines)| !lines.is_empty());
    drop_ins.map(|(path, lines)| (path.into(), format!("{HEAD}\n[Unit]\n{lines}"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks about `kafka.service` on a machine with these units. `;` separates their properties.
    fn ask(units: &[(&str, &str)]) -> Ties {
        let mut show = |name: &str| {
            let unit = units.iter().find(|(unit, _)| *unit == name);
            Ok(unit.map_or("LoadState=not-found".to_owned(), |(_, it)| {
                format!("LoadState=loaded;{it}").replace(';', "\n")
            }))
        };
        Ties::ask("kafka.service", &["zookeeper.service", "kafka.service"], &mut show).expect("all answers")
    }

    #[test]
    fn what_the_old_unit_needed_is_carried_over_without_a_replaced_unit_or_a_cycle() {
        let kafka = r#"Requires=zookeeper.service sysinit.target system.slice disk.service "data\\x2d1.mount";Wants=gone.service chroot.service;After=zookeeper.service disk.service "data\\x2d1.mount" chroot.service cloud-final.service multi-user.target kafka-node.service"#;
        let ties = ask(&[
            ("kafka.service", kafka),
            ("zookeeper.service", "Before=wait.service kafka.service"),
            ("wait.service", "Before=chroot.service"),
            ("multi-user.target", "Before=cloud-final.service"),
            ("chroot.service", ""),
            ("cloud-final.service", ""),
            ("disk.service", ""),
            (r"data\x2d1.mount", ""),
        ]);
        let [(_, of_service), (_, of_sweep)] = needs([&ties].into_iter()).try_into().expect("two drop-ins");
        let lines = [r"Wants=chroot.service data\x2d1.mount disk.service", r"After=data\x2d1.mount disk.service"];
        assert_eq!(Vec::from_iter(of_service.lines().skip(2)), lines);
        assert_eq!(Vec::from_iter(of_sweep.lines().skip(2)), lines[1..]);
        assert_eq!(list(&ties.unordered, " "), "chroot.service cloud-final.service");
        assert_eq!(needs([&ask(&[("kafka.service", "After=network.target basic.target")])].into_iter()), []);
    }

    #[test]
    fn only_the_dependents_that_run_are_started_again() {
        let ties = ask(&[
            (
                "kafka.service",
                "RequiredBy=app.service off.service multi-user.target;BoundBy=exporter.service;Before=app.service late.service",
            ),
            ("app.service", "ActiveState=active;ConsistsOf=part.service;RequiredBy=part.service"),
            ("part.service", "ActiveState=activating;RequiredBy=app.service"),
            ("off.service", "ActiveState=inactive"),
            ("exporter.service", "ActiveState=failed;BindsTo=kafka.service"),
            ("late.service", "ActiveState=active"),
            ("multi-user.target", "ActiveState=active"),
        ]);
        let lists = [&ties.stopped, &ties.bound, &ties.followers].map(|units| list(units, " "));
        assert_eq!(lists, ["app.service part.service", "exporter.service", "late.service"]);
        assert!(
            ties.notes("kafka.service")
                .iter()
                .any(|(fact, _)| fact.ends_with("app.service, off.service, part.service"))
        );
    }
}
