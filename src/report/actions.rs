//! The state of each automatic action on one node, for `kafka-node actions`, the page and the metrics. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::model::{ActionMode, Automatic, Budget, Intervention, Switch, Switches};

use super::history::Entry;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionReport {
    pub name: String,
    pub mode: ActionMode,
    /// Why it only reports.
    pub because: Option<String>,
    /// It only reports by default, and not by an operator's choice. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_default: bool,
    /// How often `[watchdog] budget` still allows it; null if it has another limit.
    pub budget_left: Option<u32>,
    pub last_acted: Option<String>,
    /// When it last would have acted.
    pub last_reported: Option<String>,
}

/// The time of the last entry of the history about each action, by its name and by whether it only reported.
#[derive(Clone, Debug, Default)]
pub struct LastAuditRecords(BTreeMap<(String, bool), String>);

impl LastAuditRecords {
    /// `entries` are oldest first.
    pub fn of(entries: &[Entry]) -> LastAuditRecords {
        let mut last = LastAuditRecords::default();
        entries.iter().for_each(|entry| last.add(entry));
        last
    }

    pub fn add(&mut self, entry: &Entry) {
        if let Some(action) = &entry.action {
            self.0.insert((action.clone(), entry.only_reported), entry.at.clone());
        }
    }
}

/// `spent` has the actions that count against the watchdog's budget, each with its age.
pub fn reports(
    config: &Config,
    switches: &Switches,
    spent: &[(Intervention, Duration)],
    last: &LastAuditRecords,
) -> Vec<ActionReport> {
    let left = |kind: Intervention| {
        let used = spent.iter().filter(|(it, age)| *it == kind && *age < config.watchdog.budget_period).count();
        config.watchdog.budget.saturating_sub(u32::try_from(used).unwrap_or(u32::MAX))
    };
    let report = |action: Automatic| {
        let name = action.describe().name.to_owned();
        let switched = switches.why_only_reports(action);
        let by_default = switched.is_none() && config.reports_by_default(action);
        let because = switched.or_else(|| config.why_only_reports(action));
        ActionReport {
            mode: if because.is_some() { ActionMode::Reports } else { ActionMode::Acts },
            because,
            by_default,
            budget_left: action.spends().into_iter().map(left).min(),
            last_acted: last.0.get(&(name.clone(), false)).cloned(),
            last_reported: last.0.get(&(name.clone(), true)).cloned(),
            name,
        }
    };
    Automatic::ALL.map(report).into()
}

impl ActionReport {
    /// `None` for an action of a later kafka-node.
    pub fn action(&self) -> Option<Automatic> {
        Automatic::named(&self.name)
    }

    pub fn mode_word(&self) -> &'static str {
        let has_switch = self.action().is_none_or(Automatic::can_only_report);
        match self.mode {
            ActionMode::Reports => "reports",
            ActionMode::Acts if has_switch => "acts",
            ActionMode::Acts => "always",
        }
    }

    /// The later one of its last action and its last report, with its time in the words of `when`.
    pub fn last(&self, when: impl Fn(&str) -> String) -> String {
        match (&self.last_acted, &self.last_reported) {
            (acted, Some(reported)) if acted.as_ref() < Some(reported) => format!("would have, {}", when(reported)),
            (Some(acted), _) => format!("acted {}", when(acted)),
            // It syncs every few seconds, so the history has none of that.
            (None, _) if self.action() == Some(Automatic::WriteBack) => "not recorded".to_owned(),
            (None, _) => String::new(),
        }
    }
}

/// One line for `status`; `None` if no action reports by an operator's choice.
pub fn summary(actions: &[ActionReport]) -> Option<String> {
    let is_chosen = |it: &&ActionReport| it.mode == ActionMode::Reports && !it.by_default;
    let names = Vec::from_iter(actions.iter().filter(is_chosen).map(|it| it.name.as_str()));
    match names.len() {
        0 => None,
        1..=3 => Some(format!("only reporting: {}; see kafka-node actions", names.join(", "))),
        count => Some(format!("{count} automatic actions only report; see kafka-node actions")),
    }
}

/// The limit of an action, as the manual and `actions --json` give it.
pub fn budget_text(budget: Budget) -> &'static str {
    match budget {
        Budget::Watchdog => "[watchdog] budget in each budget_period",
        Budget::Own(text) => text,
        Budget::Unlimited => "none",
    }
}

/// What else makes an action only report, or why nothing does.
pub fn switch_text(switch: Switch) -> String {
    match switch {
        Switch::Own => "[actions]".to_owned(),
        Switch::Watchdog => "[actions], or the watchdog's switch".to_owned(),
        Switch::WatchdogOrKey(key) => format!("[actions], the watchdog's switch, or {key}"),
        Switch::Key(key) => format!("[actions], or {key}"),
        Switch::None(reason) => format!("none: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Role;

    #[test]
    fn a_report_has_the_reason_the_budget_that_is_left_and_the_later_audit_record() {
        let text = "actions.take-out = 'report'\n[[node]]\nname = 'a'\nid = 1\n";
        let config = crate::config::read(&[("f".to_owned(), text)], Some("a"), &[]).unwrap();
        let restart = Intervention::Restart(Role::Kafka);
        let spent = [60, 4000].map(|age| (restart, Duration::from_secs(age)));
        let audit_record = |at: &str, only_reported| Entry {
            action: Some("take-out".to_owned()),
            only_reported,
            ..Entry::new(at, "health", "")
        };
        let last = LastAuditRecords::of(&[audit_record("1", true), audit_record("2", false), audit_record("3", true)]);
        let all = reports(&config, &Switches::default(), &spent, &last);
        let of = |action: Automatic| &all[action as usize];
        assert_eq!(of(Automatic::TakeOut).because.as_deref(), Some("[actions] take-out = \"report\""));
        assert_eq!(of(Automatic::TakeOut).last(str::to_owned), "would have, 3");
        assert_eq!(of(Automatic::WriteBack).last(str::to_owned), "not recorded");
        let actions = [Automatic::RestartHung, Automatic::TakeOut, Automatic::HoldStart];
        assert_eq!(actions.map(|it| of(it).budget_left), [Some(1), Some(2), None]);
        assert_eq!(actions.map(|it| of(it).mode_word()), ["acts", "reports", "always"]);
        assert_eq!(summary(&all).unwrap(), "only reporting: take-out; see kafka-node actions");
    }

    #[test]
    fn the_summary_leaves_out_what_reports_by_default_in_any_words() {
        let config =
            crate::config::read(&[("f".to_owned(), "[[node]]\nname = 'a'\nid = 1\n")], Some("a"), &[]).unwrap();
        let mut all = reports(&config, &Switches::default(), &[], &LastAuditRecords::default());
        assert!(all[Automatic::TakeOut as usize].because.replace("other words".to_owned()).is_some());
        assert_eq!(summary(&all), None);
    }
}
