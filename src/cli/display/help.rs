//! What `--help` has in addition to the doc comments: the groups of commands and the examples. Also the replies to
//! commands that do not exist.

use std::fmt::Write;

use clap::Command;
use clap::error::{ContextKind, ContextValue, Error};

/// The commands by purpose, in the order of `--help` and of the manual.
pub const GROUPS: [(&str, &[&str]); 4] = [
    (
        "Look",
        &["status", "why", "disks", "logs", "actions", "history", "check", "plan", "verify", "can-reboot", "support"],
    ),
    ("Maintain", &["apply", "roll", "upgrade", "reboot", "stop", "lock", "watchdog", "backup", "recover"]),
    ("Install", &["try", "init", "setup", "cert", "key", "import", "takeover"]),
    (RARE, &["timeline", "warm", "run", "sweep"]),
];
/// `--help` only names the commands of this group, and lists such options last. `-h` omits those options.
const RARE: &str = "Rarely needed";
/// By command, with the name of the option's field.
const RARE_OPTIONS: [(&str, &[&str]); 2] = [
    ("upgrade", &["kafka", "through", "fast", "retry"]),
    ("apply", &["reversible", "allow_unchecked", "leave_empty", "fill", "retry"]),
];

/// Each line appears in the help of the command or subcommand that it names.
const EXAMPLES: &str = r#"status
status --cluster --watch
status --cluster --wait 10m
why
disks
disks rescue
logs kafka -p warning --since -15min
actions --cluster --since 30d
actions report take-out brake --cluster --for 8h --because "bulk import"
actions act all --cluster
history -n 10 --service kafka
history --cluster
timeline --svg start.svg
check
plan --diff
verify --timeout 2m
can-reboot
roll
roll restart --because "larger heap"
roll reboot --yes --detach
roll reload --dry-run
roll status --watch
roll pause
roll resume
roll abort
roll reset --because "damaged plan"
apply --dry-run
apply --yes --throttle 100m
apply preview
apply replication-factor 3 --topic orders
apply replication-factor 3 --all --dry-run
apply balance --throttle 100m
apply status --watch
apply pause
apply resume --throttle 200m
apply abort
apply reset --because "damaged plan"
upgrade --to 3.9.1 --soak 2h
upgrade --back
upgrade status --watch
upgrade pause
upgrade resume
upgrade abort
upgrade reset --because "damaged plan"
reboot --if-needed --at any
stop
stop --cluster --because "power works"
key
key create
key create --replace
key adopt
lock
lock show --json
lock release --holder kafkanode2 --because "machine is dead"
lock reset --because "damaged lock"
watchdog
watchdog off --cluster --for 2h --because "load test"
watchdog on --cluster
watchdog status --json
support
verify --partition orders-0
backup /var/backups/kafka-node/backup.tar
recover --dry-run
recover --lost kafkanode1
recover --lost kafkanode2 --lost kafkanode3
try
try --nodes 3 --dir kafka-data
init kafkanode1 kafkanode2 kafkanode3
init --separate kafkanode1 kafkanode2 kafkanode3
init --plaintext k1=10.0.2.4 k2=10.0.2.5 k3=10.0.2.6
setup --kafka 4.4.0
setup --kafka kafka_2.13-3.9.1.tgz
cert
cert create
cert renew kafkanode2
cert import kafkanode1 --cert node1.pem --key node1.key --ca ca.pem
cert trust ca.pem
cert passwords
cert new-authority
cert withdraw
cert client app --topic orders --group app
cert client app --new-password
cert show --json
import --out kafkanode1.toml
takeover --dry-run
takeover --report-only
run --config test.toml --node kafkanode1
sweep --now
warm"#;

/// Adds the groups and the examples to the help of the program.
pub(in crate::cli) fn with_help(program: Command) -> Command {
    let (heading, literal) = (*program.get_styles().get_header(), *program.get_styles().get_literal());
    // Clap has no groups of commands, so the template lists them.
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (group, names) in GROUPS {
        if group == RARE {
            let _ = writeln!(template, "{heading}{group}:{heading:#} {}\n", names.join(", "));
            continue;
        }
        let _ = writeln!(template, "{heading}{group}:{heading:#}");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:<10}{literal:#}  {about}");
        }
        template.push('\n');
    }
    template.push_str("Details and examples: kafka-node help COMMAND\n\n");
    let _ = write!(template, "{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    let examples = Vec::from_iter(EXAMPLES.lines());
    let program = program.help_template(template);
    program.mut_subcommands(|command| with_examples(with_rare_options_last(command), "", &examples))
}

fn with_rare_options_last(command: Command) -> Command {
    let rare =
        RARE_OPTIONS.iter().find(|(name, _)| *name == command.get_name()).map_or(&[][..], |(_, options)| options);
    rare.iter().fold(command, |command, id| command.mut_arg(id, |it| it.help_heading(RARE).hide_short_help(true)))
}

/// `parents` has the words before the name of the command, each with a space after it, and `of_parents` their examples.
fn with_examples(command: Command, parents: &str, of_parents: &[&str]) -> Command {
    let prefix = format!("{parents}{} ", command.get_name());
    let words = prefix.trim_end();
    let examples = Vec::from_iter(of_parents.iter().copied().filter(|example| example.starts_with(words)));
    let mut text = String::new();
    for example in &examples {
        let line = format!("{example} ");
        let next_word = line.strip_prefix(&prefix).and_then(|rest| rest.split(' ').next());
        if next_word.is_some_and(|word| command.find_subcommand(word).is_none()) {
            let _ = writeln!(text, "{}  kafka-node {example}", if text.is_empty() { "Examples:\n" } else { "" });
        }
    }
    if let Some(exit_codes) = command.get_after_help() {
        let _ = write!(text, "\n{exit_codes}");
    }
    command.after_help(text.trim().to_owned()).mut_subcommands(|command| with_examples(command, &prefix, &examples))
}

/// Clap also suggests hidden commands for a mistyped one.
pub(in crate::cli) fn without_hidden_commands(mut error: Error, program: &Command) -> Error {
    if let Some(ContextValue::Strings(names)) = error.get(ContextKind::SuggestedSubcommand) {
        // `roll restart` is not hidden, although `restart` is. Only the usage says whose command was mistyped.
        let usage = error.get(ContextKind::Usage).map(ToString::to_string).unwrap_or_default();
        let is_nested = usage.split_whitespace().any(|word| program.find_subcommand(word).is_some());
        let is_shown = |name: &&String| is_nested || !program.find_subcommand(name).is_some_and(Command::is_hide_set);
        match names.iter().filter(is_shown).cloned().collect::<Vec<_>>() {
            // The empty list of other tips would be printed as an empty line.
            shown if shown.is_empty() => {
                error.remove(ContextKind::SuggestedSubcommand).and(error.remove(ContextKind::Suggested))
            }
            shown => error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(shown)),
        };
    }
    error
}

/// The reply to `start`, `restart` and `reload`, which are the job of systemd.
pub(in crate::cli) fn use_systemctl(verb: &str) -> String {
    let other = match verb {
        "start" => "it also at each boot: systemctl enable --now kafka-node".to_owned(),
        _ => format!("all nodes, one after the other: kafka-node roll {verb}"),
    };
    let check = if verb == "restart" { "kafka-node can-reboot && " } else { "" };
    format!(
        "error: kafka-node has no command '{verb}'\n  \
         help: to {verb} this node: {check}systemctl {verb} kafka-node\n  \
         help: to {verb} {other}"
    )
}
