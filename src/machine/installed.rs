//! The program that is installed at the path of this one. After a package update it is another version.
//!
//! Effects: reads `/proc`; runs that program.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::path::PathBuf;
use std::process::Command;

/// Checks whether the program that is now installed at this program's path can run.
///
/// # Errors
/// The reason why it cannot run, as text.
pub fn successor_runs() -> Result<(), String> {
    let program =
        program().map_err(|error| format!("cannot find the kafka-node binary through /proc/self/exe: {error}"))?;
    let ran = Command::new(&program).arg("--version").output();
    let output = ran.map_err(|error| format!("cannot run {}: {error}", program.display()))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{} --version exited with {}", program.display(), output.status))
}

/// Path of this program. If a package update has replaced the file, the kernel appends " (deleted)" to the path.
pub fn program() -> io::Result<PathBuf> {
    const REPLACED: &str = " (deleted)";
    let path = std::env::current_exe()?;
    match path.to_str().and_then(|path| path.strip_suffix(REPLACED)) {
        Some(installed) if !path.exists() => Ok(PathBuf::from(installed)),
        Some(_) | None => Ok(path),
    }
}
