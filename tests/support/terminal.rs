//! Runs a command on a pseudo-terminal, with `script` of util-linux.

use std::io::Write;
use std::process::{Command, Stdio};

/// Runs `command` with no other environment than its own, and types `keys`. Returns the screen and the exit code.
pub fn on_terminal(command: &Command, keys: &str) -> (String, i32) {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let line: Vec<String> = words.map(|word| format!("'{}'", word.display())).collect();
    let mut script = Command::new("/usr/bin/script");
    script.args(["-qec", &line.join(" "), "/dev/null"]).env_clear();
    script.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("script of util-linux");
    let mut keyboard = script.stdin.take().expect("a pipe");
    keyboard.write_all(keys.as_bytes()).expect("typed");
    let output = script.wait_with_output().expect("it exits");
    (String::from_utf8_lossy(&output.stdout).replace('\r', ""), output.status.code().expect("an exit code"))
}
