//! Which notices tell that an automatic action has acted, or would have.

use super::{ActionMode, Automatic, DownKind, ExitCause, Notice, Remedy, Restraint};

impl Notice {
    /// The action that this notice is the record of.
    pub fn audit_record(&self) -> Option<(Automatic, ActionMode)> {
        let acted = match self {
            Notice::Withheld { remedy, why: Restraint::Off | Restraint::Reports(_) } => {
                return Some((remedy.action(), ActionMode::Reports));
            }
            Notice::WouldAct { action, .. } => return Some((*action, ActionMode::Reports)),
            Notice::Acted { action, .. } => *action,
            // kafka-node has ended that JVM, which is the action.
            Notice::Exited { cause: ExitCause::Stopped | ExitCause::Killed(_), .. } => return None,
            Notice::Exited { again_in: Some(_), .. } => Automatic::RestartExited,
            Notice::Fenced { whose, .. } => Remedy::Fence(whose.clone()).action(),
            Notice::GoesBack { .. } => Automatic::GoBack,
            Notice::TakenOut { .. } => Automatic::TakeOut,
            Notice::GateWaits { kind: DownKind::Stop, .. } => Automatic::HoldStop,
            _ => return None, // an action without a notice of its own uses `Acted`
        };
        Some((acted, ActionMode::Acts))
    }
}
