//! `[actions]`, and the older keys that also make an automatic action only report.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::model::{ActionMode, Automatic};

use super::valid::{Config, Gate, ReserveSize, WriteBack};

const DEFAULT: &str = "default";

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ActionsConfig(BTreeMap<Key, Value>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
enum Key {
    Default,
    Action(Automatic),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
struct Value(ActionMode);

impl TryFrom<String> for Key {
    type Error = String;

    fn try_from(name: String) -> Result<Key, String> {
        if name == DEFAULT { Ok(Key::Default) } else { Automatic::with_switch(&name).map(Key::Action) }
    }
}

impl TryFrom<String> for Value {
    type Error = &'static str;

    fn try_from(word: String) -> Result<Value, Self::Error> {
        match word.as_str() {
            "act" => Ok(Value(ActionMode::Acts)),
            "report" => Ok(Value(ActionMode::Reports)),
            _ => Err("expected \"act\" or \"report\""),
        }
    }
}

impl Config {
    /// The line of the configuration by which `action` only reports. `[watchdog] enabled` is not among them: it is one of
    /// the `Switches`.
    pub fn why_only_reports(&self, action: Automatic) -> Option<String> {
        let older_keys = [
            (Automatic::HoldStop, self.stop.gate == Gate::Never, "[stop] gate = \"never\""),
            (Automatic::Brake, !self.disks.brake, "[disks] brake = false"),
            (Automatic::Reserve, self.disks.reserve == ReserveSize::Off, "[disks] reserve = \"off\""),
            (Automatic::WriteBack, self.disks.write_back == WriteBack::Off, "[disks] write_back = \"off\""),
        ];
        if let Some((_, _, line)) = older_keys.into_iter().find(|(of, is_off, _)| *of == action && *is_off) {
            return Some(line.to_owned());
        }
        if self.reports_by_default(action) {
            return Some(format!("[actions] lacks {} = \"act\"", action.describe().name));
        }
        let (name, Value(mode)) = match self.actions.0.get(&Key::Action(action)) {
            Some(own) => (action.describe().name, own),
            None if action.follows_default() => (DEFAULT, self.actions.0.get(&Key::Default)?),
            None => return None,
        };
        (*mode == ActionMode::Reports).then(|| format!("[actions] {name} = \"report\""))
    }

    /// Whether `action` only reports because `[actions]` does not name it. A second fault during a take-out costs more
    /// than plain Kafka's slow writes.
    pub fn reports_by_default(&self, action: Automatic) -> bool {
        action == Automatic::TakeOut && !self.actions.0.contains_key(&Key::Action(action))
    }
}

#[cfg(test)]
mod tests {
    use crate::config::read;

    use super::*;

    fn reporting(lines: &str) -> Result<Vec<&'static str>, String> {
        let text = format!("{lines}\n[[node]]\nname = 'a'\nid = 1\n");
        let config = read(&[("f".to_owned(), &text)], Some("a"), &[]).map_err(|error| error.one_line().to_owned())?;
        let actions = Automatic::ALL.into_iter().filter(|it| config.why_only_reports(*it).is_some());
        Ok(actions.map(|it| it.describe().name).collect())
    }

    #[test]
    fn an_action_follows_its_older_key_then_its_own_line_and_then_the_default() {
        assert_eq!(reporting(""), Ok(vec!["take-out"]));
        assert_eq!(reporting("actions.default = 'act'"), Ok(vec!["take-out"]));
        assert_eq!(reporting("actions.take-out = 'act'"), Ok(vec![]));
        assert_eq!(reporting("actions.take-out = 'report'"), Ok(vec!["take-out"]));
        assert_eq!(reporting("actions.brake = 'act'\ndisks.brake = false"), Ok(vec!["take-out", "brake"]));
        assert!(reporting("actions.hold-stop = 'report'").unwrap().contains(&"hold-stop"));
        let all_but_one = reporting("actions = { default = 'report', restart-hung = 'act' }").unwrap();
        assert_eq!(all_but_one.len(), Automatic::ALL.into_iter().filter(|it| it.follows_default()).count() - 1);
        assert!(
            ["restart-hung", "hold-start", "hold-stop", "maintain-topics", "restore-min-insync"]
                .iter()
                .all(|it| !all_but_one.contains(it))
        );
    }

    #[test]
    fn a_mistake_is_refused_with_its_place_and_its_cause() {
        for (line, wanted) in [
            ("take_out = 'report'", "did you mean take-out?"),
            ("takeout = 'report'", "no action is called takeout; these can be set to report: fence-silent, "),
            ("restart-exited = 'report'", "restart-exited cannot be set to report: systemd would"),
            ("brake = 'off'", "expected \"act\" or \"report\""),
            ("brake = false", "expected a string"),
        ] {
            let error = reporting(&format!("[actions]\n{line}")).unwrap_err();
            assert!(error.starts_with("f:2:") && error.contains(wanted), "{error}");
        }
    }
}
