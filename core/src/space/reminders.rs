//! Decides when the journal names a shortage: at once, then ever more rarely, and when it is over.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Code, Moment, Priority, Shortage};

/// The first reminder comes soon, because the topics that grow are only known after a second look.
const FIRST: Duration = Duration::from_secs(10);
const LONGEST: Duration = Duration::from_secs(3600);
/// A shortage that comes and goes more quickly is still the same.
const OVER: Duration = Duration::from_secs(20);

/// By code.
#[derive(Debug, Default)]
pub struct Reminders(BTreeMap<Code, Reminder>);

#[derive(Debug)]
struct Reminder {
    seen: Moment,
    due: Moment,
    pause: Duration,
}

impl Reminders {
    /// Keeps a shortage that was named from ending, while nothing can tell whether it is over.
    pub fn prolong(&mut self, now: Moment, code: &Code) {
        if let Some(reminder) = self.0.get_mut(code) {
            reminder.seen = now;
        }
    }

    pub fn lines(&mut self, now: Moment, shortages: &[Shortage]) -> Vec<(Priority, String)> {
        for Shortage { code, .. } in shortages {
            self.0.entry(code.clone()).or_insert(Reminder { seen: now, due: now, pause: FIRST }).seen = now;
        }
        let mut lines = Vec::new();
        for (code, reminder) in &mut self.0 {
            if now.since(reminder.seen) >= OVER {
                lines.push((Priority::Info, format!("{code}: no longer applies")));
            } else if reminder.seen == now && reminder.due <= now {
                let line = |it: &Shortage| (Priority::Warning, format!("{code}: {}; help: {}", it.text, it.remedy));
                lines.extend(shortages.iter().filter(|it| it.code == *code).map(line));
                reminder.due = now + reminder.pause;
                reminder.pause = LONGEST.min(reminder.pause * 6);
            }
        }
        self.0.retain(|_, reminder| now.since(reminder.seen) < OVER);
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_that_flickers_is_named_ever_more_rarely_and_ends_once() {
        let mut reminders = Reminders::default();
        let logged = (0..9000).step_by(10).filter(|second| {
            let present = (*second < 7000 && second % 100 != 50).then(|| Shortage::new("a".into(), "b", "c"));
            !reminders.lines(Moment::from_origin(Duration::from_secs(*second)), present.as_slice()).is_empty()
        });
        assert_eq!(Vec::from_iter(logged), [0, 10, 70, 430, 2590, 6190, 7010]);
    }

    #[test]
    fn a_prolonged_shortage_is_neither_repeated_nor_ended() {
        let at = |second| Moment::from_origin(Duration::from_secs(second));
        let mut reminders = Reminders::default();
        assert_eq!(reminders.lines(at(0), &[Shortage::new(Code::RestartFails, "b", "c")]).len(), 1);
        reminders.prolong(at(60), &Code::RestartFails);
        assert!(reminders.lines(at(60), &[]).is_empty());
        assert_eq!(reminders.lines(at(80), &[]), [(Priority::Info, "restart-fails: no longer applies".to_owned())]);
    }
}
