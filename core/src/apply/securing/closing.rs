//! Decides whether `kafka-node apply resume` may close the old ports. `force` is its option `--force`.

use crate::model::ObjectionCode::{OldPortsInUse, ScramSuperUser};
use crate::workflow::CommandError;

use super::old_port::OldPort;

/// Whether a SCRAM user has the name of a super user.
#[derive(Debug)]
pub enum SuperNames {
    Unused,
    /// With the sentence about these users.
    Used(String),
    /// With the error.
    Unknown(String),
}

/// Such a user would have all rights in the secured cluster, so no option accepts it.
pub fn check_users(names: SuperNames, force: bool) -> Result<(), CommandError> {
    match names {
        SuperNames::Unused => Ok(()),
        SuperNames::Used(problem) => Err(CommandError::unchanged(ScramSuperUser.because(problem))),
        SuperNames::Unknown(_) if force => Ok(()),
        SuperNames::Unknown(error) => {
            let text = format!("cannot look for SCRAM users named admin: {error}; --force goes on without that");
            Err(CommandError::TryLater(ScramSuperUser.because(text)))
        }
    }
}

/// Fails if closing the ports may cut off a client.
pub fn check_clients(old: &OldPort, force: bool) -> Result<(), CommandError> {
    if force || old.is_quiet() {
        return Ok(());
    }
    let clients = old.lines().join("\n");
    let help = "to close them anyway: kafka-node apply resume --force";
    let text = format!("the old ports were not seen without a client for five minutes\n{clients}\n  help: {help}");
    Err(CommandError::TryLater(OldPortsInUse.because(text)))
}
