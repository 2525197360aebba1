//! Generates the manual pages and shell completions of the package: `pages DIR` writes `man/` and `completions/` from
//! the definitions of the command line and of the configuration keys. Both packages contain them.
//!
//! Effects: writes files below DIR.

mod key_page;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

/// The name of the program, its pages and its unit.
const NAME: &str = "kafka-node";

fn main() -> ExitCode {
    let Some(dir) = std::env::args_os().nth(1).map(PathBuf::from) else {
        eprintln!("pages: expected a directory to write into");
        return ExitCode::from(2);
    };
    match write(&dir) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("pages: failed to write below {}: {error}", dir.display());
            ExitCode::FAILURE
        }
    }
}

fn write(dir: &Path) -> io::Result<()> {
    let (man, completions) = (dir.join("man"), dir.join("completions"));
    fs::create_dir_all(&man)?;
    fs::create_dir_all(&completions)?;
    let mut command = kafka_node::cli::command();
    // Hidden commands are only for the supervisor. The command `help` needs no page.
    let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    let names: Vec<String> = shown.map(|command| command.get_name().to_owned()).collect();
    // Clap's completions would offer hidden commands.
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    let program = Command::new(NAME).version(env!("CARGO_PKG_VERSION")).args(command.get_arguments().cloned());
    completed(&mut program.subcommands(visible), &completions)?;
    command = command.disable_help_subcommand(true);
    command.build();
    fs::write(man.join(format!("{NAME}.1")), whole(&command)?)?;
    for name in names {
        let Some(found) = command.find_subcommand(&name) else { continue };
        let name = format!("{NAME}-{name}");
        fs::write(man.join(format!("{name}.1")), page(found, &name, &[])?)?;
    }
    fs::write(man.join(format!("{NAME}.toml.5")), key_page::page(&kafka_node::config::reference()))
}

fn completed(command: &mut Command, dir: &Path) -> io::Result<()> {
    for (shell, name) in
        [(Shell::Bash, "kafka-node.bash"), (Shell::Zsh, "_kafka-node"), (Shell::Fish, "kafka-node.fish")]
    {
        let mut text = Vec::new();
        clap_complete::generate(shell, command, NAME, &mut text);
        fs::write(dir.join(name), text)?;
    }
    Ok(())
}

/// The page of the program itself, with its files and related pages.
fn whole(command: &Command) -> io::Result<Vec<u8>> {
    let files = [
        ("/etc/kafka-node/kafka-node.toml", "the configuration, the same on every node; see kafka-node.toml(5)"),
        ("/etc/kafka-node/conf.d/*.toml", "more configuration files, read after it in alphabetical order"),
        (
            "/etc/sysconfig/kafka-node",
            "environment variables of the unit on this machine (Debian: /etc/default/kafka-node)",
        ),
        ("/var/lib/kafka-node", "records of running JVMs, history, GC logs, heap dumps"),
        ("/run/kafka-node", "control socket of kafka-node"),
        ("/usr/share/doc/kafka-node/docs/guides/troubleshooting.md", "what to do when a node is not ready"),
        ("/usr/share/doc/kafka-node/docs/reference/codes.md", "every code, with its meaning and what to do"),
    ];
    let mut text = Roff::new();
    text.control("SH", ["FILES"]);
    for (path, meaning) in files {
        text.control("TP", []).text([bold(path)]).text([roman(meaning)]);
    }
    text.control("SH", ["SEE ALSO"]);
    text.text([
        roman("kafka-node.toml(5), systemctl(1), journalctl(1). "),
        bold("systemctl cat kafka-node"),
        roman(" prints the unit with comments."),
    ]);
    page(command, NAME, &[text])
}

/// The date is replaced by the version, so that the same program always generates the same pages.
fn headed(man: Man, title: &str) -> Man {
    man.title(title.to_uppercase()).section("1").date(env!("CARGO_PKG_VERSION")).source(NAME).manual(NAME)
}

/// Clap's page would join the lines of examples and exit codes, and refer to pages of subcommands that do not exist.
fn page(command: &Command, title: &str, more: &[Roff]) -> io::Result<Vec<u8>> {
    let (mut plain, mut text) = (command.clone().after_help(None), Roff::new());
    end_of_help(&mut text, command, "SH");
    if title != NAME {
        plain = plain.mut_subcommands(|subcommand| subcommand.hide(true));
        for subcommand in command.get_subcommands() {
            described(&mut text, command.get_name(), subcommand);
        }
    }
    let mut page = Vec::new();
    headed(Man::new(plain), title).render(&mut page)?;
    for part in [&text].into_iter().chain(more) {
        part.to_writer(&mut page)?;
    }
    Ok(page)
}

/// The section of a subcommand.
fn described(text: &mut Roff, parent: &str, command: &Command) {
    text.control("SH", [format!("{parent} {}", command.get_name()).to_uppercase().as_str()]);
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    for paragraph in about.split("\n\n") {
        text.control("PP", []).text([roman(paragraph)]);
    }
    for option in command.get_arguments().filter(|option| !option.is_global_set() && option.get_id() != "help") {
        let help = option.get_help().map(ToString::to_string).unwrap_or_default();
        text.control("TP", []).text([bold(option.to_string())]).text([roman(help)]);
    }
    end_of_help(text, command, "SS");
}

/// The examples and the exit codes, each below a heading of this level.
fn end_of_help(text: &mut Roff, command: &Command, level: &str) {
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    for (heading, lines) in help.split("\n\n").filter_map(|section| section.split_once(":\n")) {
        text.control(level, [heading.to_uppercase().as_str()]);
        for line in lines.replace("\n      ", " ").lines().map(str::trim) {
            match line.split_once(' ').filter(|(code, _)| code.parse::<u8>().is_ok()) {
                Some((code, meaning)) => text.control("TP", []).text([bold(code)]).text([roman(meaning.trim())]),
                None => text.control("PP", []).text([roman(line)]),
            };
        }
    }
}
