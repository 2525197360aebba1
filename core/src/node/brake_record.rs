//! What the history keeps of the brake: its beginning and its end, but not each step of the quota.

use std::time::Duration;

use crate::model::{ActionMode, Automatic, Code, Moment, Notice, per_second};
use crate::space::watch::Findings;

/// Without the brake, a disk can be in and out of danger many times in one incident.
const SAME_INCIDENT: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct BrakeRecord {
    /// The lowest quota since this node's disks asked for one.
    lowest: Option<u64>,
    /// This supervisor has seen the cluster without a quota, so it knows the whole story of the next one.
    has_seen_none: bool,
    /// When the brake would last have been needed.
    last_unused: Option<Moment>,
}

impl BrakeRecord {
    pub(super) fn follow(&mut self, now: Moment, findings: &Findings, mode: ActionMode) -> Option<Notice> {
        let action = Automatic::Brake;
        let with_code = |codes: &[Code]| findings.shortages.iter().find(|it| codes.contains(&it.code));
        let incident = with_code(&[Code::DiskFills, Code::DiskFull]);
        let incident = incident.map_or("a disk is about to be full", |it| &it.text);
        let is_inherited = !self.has_seen_none;
        self.has_seen_none |= findings.has_read_quotas && findings.brake.quota.is_none();
        match (self.lowest, findings.brake.quota) {
            (None, Some(quota)) if findings.brake.demand.is_some() => {
                self.lowest = Some(quota);
                let quota = per_second(quota);
                let text = match is_inherited {
                    true => format!("kafka-node continues a quota of {quota} for all producers"),
                    false => format!("kafka-node has set a quota of {quota} for all producers: {incident}"),
                };
                Some(Notice::Acted { action, text })
            }
            (Some(lowest), Some(quota)) => {
                self.lowest = Some(lowest.min(quota));
                None
            }
            // The quota is unknown while the broker is down.
            (Some(lowest), None) if findings.has_read_quotas => {
                self.lowest = None;
                let since = if is_inherited { " since kafka-node started" } else { "" };
                let text =
                    format!("the quota for all producers has ended; the lowest one{since} was {}", per_second(lowest));
                Some(Notice::Acted { action, text })
            }
            (_, None) if mode == ActionMode::Reports && with_code(&[Code::BrakeUnused]).is_some() => {
                let is_new = self.last_unused.replace(now).is_none_or(|last| now.since(last) >= SAME_INCIDENT);
                is_new
                    .then(|| Notice::WouldAct { action, would: format!("set a quota for all producers ({incident})") })
            }
            (None | Some(_), None) | (None, Some(_)) => None,
        }
    }
}
