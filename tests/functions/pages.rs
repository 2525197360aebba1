//! Compares the pages for operators with the code: each field and command is documented, and no others are.

use clap::{Arg, ArgAction, Command};
use kafka_node::cli::Exit;

const TROUBLESHOOTING: &str = include_str!("../../docs/troubleshooting.md");
const MAINTENANCE: &str = include_str!("../../docs/maintenance.md");
const LOGS: &str = include_str!("../../docs/logs.md");

#[test]
fn every_command_about_reboots_is_valid() {
    let pages = [
        MAINTENANCE,
        TROUBLESHOOTING,
        include_str!("../../docs/upgrades.md"),
        include_str!("../../docs/nodes-and-disks.md"),
        include_str!("../../docs/watchdog.md"),
        include_str!("../../docs/backup.md"),
        include_str!("../../docs/codes.md"),
    ];
    let quoted = pages.iter().flat_map(|page| page.split('`').skip(1).step_by(2));
    // In a block of commands, each command has a line, often with a comment.
    let lines = pages.iter().flat_map(|page| page.lines());
    let lines = lines.map(|line| line.split(" #").next().unwrap_or_default().trim());
    let mut tried = 0;
    for code in quoted.chain(lines).filter_map(|code| code.trim_start_matches("sudo ").strip_prefix("kafka-node ")) {
        let mut words = code.split_whitespace();
        let verb = words.next().unwrap_or_default();
        if !["reboot", "can-reboot", "lock", "roll", "stop", "plan", "watchdog"].contains(&verb) || code.contains("...")
        {
            continue;
        }
        // Only parse the command line, and run nothing.
        let mut line = vec!["kafka-node".to_owned(), verb.to_owned()];
        let known = kafka_node::cli::command();
        let mut at = known.find_subcommand(verb).expect(code);
        for word in words.take_while(|word| !word.contains('"')) {
            match word.trim_matches(['[', ']']).strip_prefix("--") {
                Some(option) => {
                    let there = at.get_arguments().any(|argument| argument.get_long() == Some(option));
                    assert!(there, "{code}: {} knows no --{option}", line.join(" "));
                }
                None if at.has_subcommands() && word != "|" => {
                    at = at.find_subcommand(word).unwrap_or_else(|| panic!("{code}: no verb {word}"));
                    line.push(word.to_owned());
                }
                None => {}
            }
        }
        tried += 1;
    }
    assert!(tried >= 20, "only {tried} commands are on the pages");
}

#[test]
fn every_field_that_the_journal_gets_has_its_line() {
    let table = LOGS.split("\n## ").find(|section| section.starts_with("What each field means")).expect("the section");
    let field = |word: &&str| word.len() > 3 && word.chars().all(|c| c.is_ascii_uppercase() || c == '_');
    let sender = include_str!("../../src/logs/journal.rs");
    // Every second part between quotes is a string.
    let sent: Vec<&str> = sender.split('"').skip(1).step_by(2).filter(field).collect();
    assert!(sent.contains(&"SYSLOG_IDENTIFIER"), "{sent:?}");
    for field in sent {
        assert!(table.contains(&format!("`{field}`")), "{field} has no line on the page");
    }
}

#[test]
fn every_command_about_logs_is_valid() {
    let quoted = LOGS.split('`').skip(1).step_by(2).filter_map(|code| code.strip_prefix("kafka-node logs"));
    let mut tried = 0;
    for options in quoted {
        let mut line = vec!["kafka-node".to_owned(), "logs".to_owned(), "--help".to_owned()];
        // Replace the only argument with a space, since the line is split at spaces.
        let options = options.replace("\"timed out\"", "timed").replace(" ID", " 1f").replace("...", "");
        line.extend(options.split_whitespace().map(str::to_owned));
        let dir = tempfile::tempdir().expect("a directory");
        line.retain(|word| word != "--help");
        line.extend(["-D".to_owned(), dir.path().display().to_string()]);
        let exit =
            if options.contains("-D") { Exit::Unavailable } else { kafka_node::cli::main(line.iter().map(Into::into)) };
        assert_eq!(exit, Exit::Unavailable, "{line:?} is valid, but there is no journal");
        tried += 1;
    }
    assert!(tried >= 8, "only {tried} commands are on the page");
}

#[test]
fn the_page_of_commands_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/commands.md");
    let program = kafka_node::cli::command();
    let mut page =
        "# Commands\n\nWritten by a test from the help texts of the program: `UPDATE=1 cargo test --test functions pages`.\n\n\
                    | command | what it does |\n| --- | --- |\n"
            .to_owned();
    let commands = || program.get_subcommands().filter(|command| !command.is_hide_set());
    for command in commands() {
        let (name, about) = (command.get_name(), command.get_about().expect("a help text"));
        page += &format!("| [`{name}`](#kafka-node-{name}) | {} |\n", cell(about));
    }
    page += "\nAll commands have these options and exit codes.\n";
    page += &tables(&program);
    for command in commands() {
        page += &described(command, "##", "kafka-node");
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).expect("docs/commands.md");
        return;
    }
    assert!(
        std::fs::read_to_string(path).is_ok_and(|present| present == page),
        "stale: UPDATE=1 cargo test --test functions pages"
    );
}

/// The section of a command, with those of its subcommands.
fn described(command: &Command, heading: &str, parent: &str) -> String {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or(command.get_about()).expect("a help text").to_string();
    // The first line of a help text has no full stop.
    let (first, rest) = about.split_once('\n').unwrap_or((&about, ""));
    let mut text = format!("\n{heading} {name}\n\n{first}.\n{rest}").trim_end().to_owned() + "\n";
    text += &tables(command);
    command.get_subcommands().for_each(|command| text += &described(command, &format!("{heading}#"), &name));
    text
}

/// The arguments and exit codes of a command.
fn tables(command: &Command) -> String {
    let rows: String = command
        .get_arguments()
        .map(|argument| {
            let default = argument.get_default_values().iter().map(|value| value.to_string_lossy());
            let default: String =
                default.filter(|value| !value.is_empty()).map(|value| format!(" [default: {value}]")).collect();
            format!("| `{}` | {}{default} |\n", usage(argument), cell(argument.get_help().expect("a help text")))
        })
        .collect();
    let mut text = if rows.is_empty() { rows } else { format!("\n| option | meaning |\n| --- | --- |\n{rows}") };
    let codes = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    // "Exit codes:", a line for each code, and sometimes a remark.
    let (rows, remarks): (Vec<&str>, Vec<&str>) = codes.lines().skip(1).partition(|line| line.starts_with("  "));
    for (at, row) in rows.iter().enumerate() {
        let (code, meaning) = row.trim().split_once(' ').expect("a code and its meaning");
        assert!([0, 1, 2, 3, 69, 75, 78].map(|known| known.to_string()).contains(&code.to_owned()), "{row}");
        text += if at == 0 { "\n| exit code | meaning |\n| --- | --- |\n" } else { "" };
        text += &format!("| {code} | {} |\n", cell(meaning.trim()));
    }
    remarks.iter().for_each(|remark| text += &format!("\n{remark}\n"));
    text
}

/// An argument as one types it: `-n, --lines N`, `[SERVICE]...`.
fn usage(argument: &Arg) -> String {
    let names = argument.get_value_names().into_iter().flatten().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    let takes_value = matches!(argument.get_action(), ArgAction::Set | ArgAction::Append);
    let Some(long) = argument.get_long() else { return format!("[{names}]") };
    let short = argument.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    if takes_value { format!("{short}--{long} {names}") } else { format!("{short}--{long}") }
}

/// Text for a cell of a table.
fn cell(text: impl ToString) -> String {
    text.to_string().replace('|', "\\|")
}
