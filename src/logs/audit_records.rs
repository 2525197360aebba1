//! Passes to the supervisor's loop what an automatic action has done or skipped outside of it, so that the history has
//! that.
//!
//! Effects: through `lock`, a queue of the whole process. In a command or a child nothing reads it.

use std::collections::BTreeSet;
use std::sync::Mutex;

use crate::model::{Automatic, Notice, Role};

use super::lock;

/// The loop takes them every few seconds.
const MOST_WAITING: usize = 32;

static WAITING: Mutex<Vec<Notice>> = Mutex::new(Vec::new());
/// An action that only reports finds the same work at each look. The texts have no figures, so they are few.
static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// `text` is a whole sentence.
pub(crate) fn acted(action: Automatic, text: impl Into<String>) {
    add(Notice::Acted { action, text: text.into() });
}

/// `would` completes "kafka-node would ..". Each text counts once.
pub(crate) fn would_act(action: Automatic, would: String) {
    if lock(&REPORTED).insert(would.clone()) {
        add(Notice::WouldAct { action, would });
    }
}

/// `role` starts, although a check has had no result. Each reason is a sentence.
pub(crate) fn skipped_checks(role: Role, reasons: &[String]) {
    if !reasons.is_empty() {
        add(Notice::CheckSkipped { role, why: reasons.join("; ") });
    }
}

pub(crate) fn take() -> Vec<Notice> {
    std::mem::take(&mut lock(&WAITING))
}

fn add(notice: Notice) {
    let mut waiting = lock(&WAITING);
    if waiting.len() < MOST_WAITING {
        waiting.push(notice);
    }
}
