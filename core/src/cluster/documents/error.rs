//! Why a shared document could not be read or changed, as far as a decision depends on it.

use thiserror::Error;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DocumentError {
    /// Nothing was written.
    #[error("{0}")]
    Refused(String),
    /// The reply may have been lost after the change.
    #[error("{0}")]
    Failed(String),
}

impl DocumentError {
    /// Describes the failed change of a document, which may have been `done` nevertheless.
    pub fn describe(&self, done: &str) -> String {
        match self {
            DocumentError::Refused(reason) => format!("nothing was changed: {reason}"),
            DocumentError::Failed(reason) => format!("it is unknown whether {done}: {reason}"),
        }
    }
}
