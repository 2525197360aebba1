//! The commands of a soak's procedures. They run in the background, so that faults can meet them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};

use nix::sys::signal::Signal;

use super::schedule::Procedure;
use crate::cluster::bed::{Bed, signal};

pub struct RunningCommand {
    pub words: String,
    child: Child,
    output: PathBuf,
}

impl RunningCommand {
    /// `number` differs for each order. The output goes to a file in `directory`.
    pub fn give(bed: &Bed, n: usize, words: &str, directory: &Path, number: usize) -> RunningCommand {
        let output = directory.join(format!("command-{number}.txt"));
        let file = File::create(&output).expect("a file");
        let mut command = bed.command(n);
        command.args(words.split(' ')).stdout(file.try_clone().expect("the file again")).stderr(file);
        RunningCommand { words: words.to_owned(), child: command.spawn().expect("kafka-node"), output }
    }

    pub fn exit(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("our child")
    }

    pub fn last_lines(&self) -> String {
        let text = fs::read_to_string(&self.output).unwrap_or_default();
        let lines = Vec::from_iter(text.lines());
        lines[lines.len().saturating_sub(3)..].join(" | ")
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn command_of(procedure: Procedure, bed: &Bed, n: usize) -> String {
    match procedure {
        Procedure::RollingRestart => "roll restart --yes".to_owned(),
        Procedure::Reload => "roll reload --yes".to_owned(),
        Procedure::Apply => "apply --yes --retry".to_owned(),
        Procedure::Backup => {
            let file = bed.config().with_file_name(format!("backup-{n}.tar"));
            // A node whose disk was emptied would refuse to replace it.
            let _ = fs::remove_file(&file);
            format!("backup {}", file.display())
        }
    }
}

/// A setting that needs a restart of each broker.
pub fn set_threads(bed: &Bed, threads: usize) {
    let [new, file] = ["threads.new", "conf.d/threads.toml"].map(|name| bed.config().with_file_name(name));
    fs::write(&new, format!("kafka.properties.'num.recovery.threads.per.data.dir' = {threads}")).expect("written");
    fs::rename(new, file).expect("a drop-in");
}

pub fn runs_with_threads(bed: &Bed, n: usize, threads: usize) -> bool {
    let properties = fs::read_to_string(bed.node_dir(n).join("run/server.properties"));
    properties.is_ok_and(|text| text.contains(&format!("\nnum.recovery.threads.per.data.dir={threads}\n")))
}

/// What `systemctl reload` does. A supervisor that does not respond yet would die of the signal.
pub fn reload(bed: &Bed, n: usize) -> bool {
    let check = bed.command(n).args(["check", "--reload"]).output().expect("kafka-node");
    let may_reload = check.status.success() && bed.is_started(n) && !bed.status(n).is_null();
    if may_reload {
        signal(bed.supervisor(n), Signal::SIGHUP);
    }
    may_reload
}

/// The file of a program that was replaced no longer exists.
pub fn runs_installed_program(bed: &Bed, n: usize) -> bool {
    bed.is_started(n) && fs::read_link(format!("/proc/{}/exe", bed.supervisor(n))).is_ok_and(|file| file.exists())
}
