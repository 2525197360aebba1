//! Why a command has not begun long work, or has not passed on an order.
//!
//! Effects: through `Documents`.

use std::cell::RefCell;
use std::fmt;

use crate::cluster::documents::error::DocumentError;
use crate::model::{Objection, ObjectionCode};

use super::{Documents, LongWork};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// The cluster does not respond, and nothing was changed.
    Unavailable(String),
    /// Nothing was changed, but the same command can succeed later.
    TryLater(Objection),
    /// `head` is printed directly before the first objection. It may be empty.
    Failed { head: String, objections: Vec<Objection> },
    /// The operator did not agree.
    Declined,
}

impl CommandError {
    pub fn unavailable(error: impl ToString) -> CommandError {
        CommandError::Unavailable(error.to_string())
    }

    /// A sentence that says what was refused, and below it a line for each objection.
    pub fn listing(what: &str, objections: Vec<Objection>) -> CommandError {
        CommandError::Failed { head: format!("{what}:\n  "), objections }
    }

    pub fn unchanged(objection: Objection) -> CommandError {
        CommandError::Failed { head: "nothing was changed: ".to_owned(), objections: vec![objection] }
    }

    /// The reasons for a script.
    pub fn objections(&self) -> Vec<Objection> {
        match self {
            CommandError::Unavailable(text) => vec![ObjectionCode::ClusterUnavailable.because(text)],
            CommandError::TryLater(objection) => vec![objection.clone()],
            CommandError::Failed { objections, .. } => objections.clone(),
            CommandError::Declined => vec![ObjectionCode::AgreementMissing.because(self.to_string())],
        }
    }

    /// The failed change of the document of `W`, which may have been `done` nevertheless.
    pub(super) fn of_edit<W: LongWork>(done: &str, error: &DocumentError) -> CommandError {
        match error {
            DocumentError::Refused(reason) => {
                CommandError::unchanged(with_help::<W>(ObjectionCode::WriteRefused.because(reason)))
            }
            DocumentError::Failed(_) => {
                with_help::<W>(ObjectionCode::OutcomeUnknown.because(error.describe(done))).into()
            }
        }
    }
}

impl From<Objection> for CommandError {
    fn from(objection: Objection) -> CommandError {
        CommandError::Failed { head: String::new(), objections: vec![objection] }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Unavailable(text) => f.write_str(text),
            CommandError::TryLater(objection) => write!(f, "nothing was changed: {objection}"),
            CommandError::Failed { head, objections } => {
                write!(f, "{head}{}", Vec::from_iter(objections.iter().map(Objection::to_string)).join("\n  "))
            }
            CommandError::Declined => f.write_str("nothing was changed"),
        }
    }
}

impl std::error::Error for CommandError {}

fn with_help<W: LongWork>(objection: Objection) -> Objection {
    Objection { text: format!("{}\n  help: kafka-node {} status", objection.text, W::COMMAND), ..objection }
}

/// Changes the document of `W`, unless `edit` objects. `done` names the change, for the case that the reply is lost.
pub(super) async fn edit_unless_objected<W: LongWork>(
    documents: &impl Documents,
    done: &str,
    edit: impl Fn(&W) -> Result<W, Objection>,
) -> Result<W, CommandError> {
    // The store passes on only the text.
    let objected = RefCell::new(None);
    let edit = |doc: &W| {
        let edited = edit(doc);
        objected.replace(edited.as_ref().err().cloned());
        edited.map_err(|objection| objection.text)
    };
    documents.edit(edit).await.map_err(|error| match (&error, objected.take()) {
        (DocumentError::Refused(_), Some(objection)) => CommandError::unchanged(with_help::<W>(objection)),
        (DocumentError::Refused(_) | DocumentError::Failed(_), _) => CommandError::of_edit::<W>(done, &error),
    })
}
