//! The operator of `kafka-node recover`: prints what the procedure tells, and asks its questions.
//!
//! Effects: through `common`, stdout and the terminal.

use serde_json::Value;

use crate::cli::Exit;
use crate::cli::common::{print, print_error, print_remark, require};
use crate::config::Config;
use crate::model::Priority;
use crate::recover::held_topics::some_of;
use crate::recover::real_site::{RealSite, Source};
use crate::recover::site::{Operator, OperatorMessage, Question};
use crate::workflow::consent::Consent;

use super::partitions::{self, counted};
use super::{RecoverArgs, UNCHANGED, plan};

pub(super) struct Terminal<'a> {
    pub config: &'a Config,
    pub args: &'a RecoverArgs,
    pub consent: Consent,
    /// The plan for the quorum, as JSON.
    pub quorum: Value,
    /// The exit code if the last question got no yes.
    pub declined: Option<Exit>,
}

impl<'a> Operator<RealSite<'a>> for Terminal<'a> {
    fn tell(&mut self, message: OperatorMessage<'_, RealSite<'a>>) {
        let config = self.config;
        let show = |text: &str| {
            if !self.args.json {
                print(text);
            }
        };
        match message {
            OperatorMessage::AwaitsElection => {
                show("another quorum member runs, but no leader responds; waiting for an election")
            }
            OperatorMessage::AwaitsFollowers => show("no controller leads a majority; waiting for the others"),
            OperatorMessage::LossTakenBack => print_remark(
                Priority::Warning,
                "there is a quorum now, and a node that --lost names is alive, so --lost is not used. See kafka-node \
                 status before you repeat the command, which then gives up that node",
            ),
            OperatorMessage::BackupsUnused => print_remark(
                Priority::Warning,
                "there is a quorum, so --from is not used. If its metadata is older or wrong, stop kafka-node on all \
                 nodes first",
            ),
            OperatorMessage::OnlyStart => show("the quorum member of this node only has to start"),
            OperatorMessage::QuorumPlan(situation, beginning, new) => match &new.source {
                Source::Copy((node, _)) => {
                    self.quorum = plan::json_of(situation, beginning, None);
                    show(&plan::of_copy(config, situation, node, beginning.is_dynamic));
                }
                Source::Disks(draft) => {
                    self.quorum = plan::json_of(situation, beginning, Some(&draft.rebuilt));
                    show(&plan::of_disks(config, situation, draft, beginning.is_dynamic, self.args.details));
                }
            },
            OperatorMessage::Proves => show("checking that the installed release can read the new metadata"),
            OperatorMessage::AwaitsQuorum => show("waiting for the quorum"),
            OperatorMessage::AwaitsBrokers => show("the quorum is back; waiting for the brokers"),
            OperatorMessage::Delay(text) => show(text),
            OperatorMessage::ElectionPlan(cases, lost) => {
                show(&partitions::describe(config, cases, lost, self.args.details))
            }
            OperatorMessage::TruncationPlan(cases) => show(&partitions::without_room(config, cases, self.args.details)),
            OperatorMessage::Elected(cases, elections) => {
                show(&partitions::summary(config, cases, elections));
                elections.errors.iter().for_each(|error| print_error(error));
            }
            OperatorMessage::LoweringPlan(topics) => match some_of(topics.iter().map(String::as_str).collect()) {
                None => show("no partition with a leader is below min.insync.replicas"),
                Some(topics) => show(&format!(
                    "\nBelow min.insync.replicas: {topics}.\nWith a lower value producers continue, but one more \
                     failure can lose their new records."
                )),
            },
        }
    }

    fn agrees(&mut self, question: Question) -> bool {
        let text = match question {
            Question::UseCopy => "Bring back the quorum from this copy?".to_owned(),
            Question::Rebuild => "Rebuild the metadata?".to_owned(),
            Question::Elect { partitions, .. } => format!("Elect a leader for {}?", counted(partitions)),
            Question::Truncate(_) => "Truncate these records without a copy?".to_owned(),
            Question::Lower => "Lower it until the replicas are back?".to_owned(),
        };
        self.declined = require(self.consent, question.step(), &text, &left_undone(question)).err();
        self.declined.is_none()
    }
}

/// The state in which a question without a yes leaves the cluster.
pub(super) fn left_undone(question: Question) -> String {
    match question {
        Question::UseCopy | Question::Rebuild => UNCHANGED.to_owned(),
        Question::Elect { .. } => "no leader was elected".to_owned(),
        Question::Truncate(partitions) => format!("{} got no leader, for lack of room for a copy", counted(partitions)),
        Question::Lower => "min.insync.replicas stays".to_owned(),
    }
}
