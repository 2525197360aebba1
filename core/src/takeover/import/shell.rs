//! Determines for `unit` which program a command line finally runs, without executing anything. It follows wrappers
//! such as `sudo` and `nohup`, and interprets shell scripts.
//!
//! Conditions, loops and the output of programs are not evaluated. A value that depends on one of them contains
//! [`UNKNOWN`], so that the caller knows that the value is incomplete.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::takeover::command::{absolute, without_jsvc};

use super::scripts::{is_start, mentions};

/// Placeholder in a value for text that only the running shell knows.
pub(super) const UNKNOWN: char = '\0';
/// The maximum depth of scripts that run other scripts. Real installations have fewer levels.
const DEEPEST: usize = 8;
/// The longest value of a variable, in bytes. Linux starts no program with a longer one (`MAX_ARG_STRLEN`).
const LONGEST_VALUE: usize = 128 * 1024;
/// The bytes that may replace variables in one unit and its scripts. A class path that grows by 200 jars needs 2 MB.
pub(super) const MOST_SUBSTITUTED: usize = 16 * 1024 * 1024;
/// Both limits, for a message.
pub(super) const BEYOND_LIMITS: &str = "with variables of more than 128 KiB each or 16 MiB in all";

/// Returns the text of a file, or `None` if it cannot be read.
pub type ReadFile<'a> = &'a mut dyn FnMut(&Path) -> Option<String>;

/// What a command starts.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Started {
    /// Java, or a script that starts a service: the words of that command.
    Service(Vec<String>),
    /// A service, but its exact command line is unknown.
    Unclear,
    /// A program that cannot be read as a script.
    Program,
    /// No service.
    Other,
}

/// The state of a shell, or of another program that runs commands.
pub(super) struct Shell<'a> {
    pub environment: BTreeMap<String, String>,
    pub directory: PathBuf,
    /// The user to which a program such as `su` switches.
    pub user: Option<String>,
    pub read: ReadFile<'a>,
    /// Shell variables that are not exported.
    pub own: BTreeMap<String, String>,
    /// `$0`, `$1` and so on.
    pub arguments: Vec<String>,
    /// `set -a` is in effect: every variable is exported.
    pub exports: bool,
    pub depth: usize,
    /// What is left of [`MOST_SUBSTITUTED`]; `None` beyond a limit.
    pub room: Cell<Option<usize>>,
}

/// Programs that run the command in their arguments.
const WRAPPERS: &str = "env nohup setsid exec command time nice ionice chrt taskset numactl stdbuf prlimit authbind cgexec systemd-cat \
                        systemd-inhibit tini dumb-init daemonize sudo chpst runuser su gosu su-exec setuidgid";
/// Those of [`WRAPPERS`] that take the user as an argument without an option.
const BY_USER: [&str; 5] = ["runuser", "su", "gosu", "su-exec", "setuidgid"];
const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ksh", "zsh", "ash"];

pub(super) fn base(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_wrapper(name: &str) -> bool {
    WRAPPERS.split_whitespace().any(|wrapper| wrapper == name)
}

impl Shell<'_> {
    /// Whether the variables have become too long. No result of this shell counts then.
    pub fn is_beyond_limits(&self) -> bool {
        self.room.get().is_none()
    }

    /// Whether the limits allow systemd to replace each variable in `command`, even with the longest value.
    pub fn can_substitute(&self, command: &str) -> bool {
        let longest = self.environment.values().map(String::len).max().unwrap_or(0);
        longest <= LONGEST_VALUE && longest.saturating_mul(command.matches('$').count()) <= MOST_SUBSTITUTED
    }

    /// Runs a command whose words are already expanded.
    pub fn run(&mut self, words: &[String]) -> Started {
        let Some((program, rest)) = words.split_first() else { return Started::Other };
        let name = base(program);
        if name.starts_with("jsvc") {
            let user = rest.iter().skip_while(|word| *word != "-user").nth(1).cloned();
            self.user = user.or(self.user.take());
        }
        let words = &without_jsvc(words);
        if words.first().is_some_and(|program| base(program) == "java") || is_start(name, rest) {
            return Started::Service(words.clone());
        }
        if is_wrapper(name) {
            self.wrapper(name, rest)
        } else if SHELLS.contains(&name) {
            self.shell(rest)
        } else {
            self.script(words)
        }
    }

    /// Runs a command with a wrapper before it. It is not known whether an option of the wrapper takes a value, so both
    /// readings are tried.
    fn wrapper(&mut self, name: &str, words: &[String]) -> Started {
        let value = |options: &[&str]| {
            let at = words.iter().position(|word| options.contains(&word.as_str()))?;
            words.get(at + 1).cloned()
        };
        let named = words.iter().find(|word| !word.starts_with('-') && !word.contains(['/', ' ']));
        let user = value(&["-u", "--user"]).or(named.filter(|_| BY_USER.contains(&name)).cloned());
        if name != "env" {
            self.user = user.or(self.user.take());
        }
        if let Some(directory) = value(&["-c"]).filter(|_| name == "daemonize") {
            self.change_directory(&directory);
        }
        if let Some(text) = value(&["-c", "--command"]).filter(|_| BY_USER.contains(&name)) {
            return self.text(&text);
        }
        let mut has_argument = BY_USER.contains(&name) || ["chrt", "taskset"].contains(&name);
        // The word before is an option, so this one may be its value.
        let mut is_value = false;
        for (at, word) in words.iter().enumerate() {
            let after_option = std::mem::replace(&mut is_value, word.starts_with('-'));
            if let Some((key, value)) = word.split_once('=').filter(|(key, _)| is_name(key)) {
                self.environment.insert(key.to_owned(), value.to_owned());
            } else if !is_value && !std::mem::take(&mut has_argument) {
                match self.run(words.get(at..).unwrap_or_default()) {
                    Started::Program | Started::Other if after_option && !is_wrapper(base(word)) => {}
                    started => return started,
                }
            }
        }
        Started::Program
    }

    /// Runs `sh -c 'text' name arguments` or `sh file arguments`.
    fn shell(&mut self, mut words: &[String]) -> Started {
        while let Some((option, rest)) = words.split_first().filter(|(word, _)| word.starts_with(['-', '+'])) {
            words = rest;
            self.exports |= option.starts_with('-') && !option.starts_with("--") && option.contains('a');
            if !option.starts_with("--") && option.contains('c') {
                let Some((text, arguments)) = rest.split_first() else { return Started::Other };
                self.arguments = arguments.to_vec();
                return self.text(text);
            }
            if option.ends_with('o') {
                words = rest.get(1..).unwrap_or_default();
            }
        }
        self.script(words)
    }

    /// Runs a shell script.
    fn script(&mut self, words: &[String]) -> Started {
        let Some(file) = words.first() else { return Started::Other };
        match (self.read)(&absolute(&self.directory, file)) {
            Some(text) if self.depth < DEEPEST => {
                self.arguments = words.to_vec();
                self.text(&text)
            }
            _ => Started::Program,
        }
    }

    fn change_directory(&mut self, directory: &str) {
        self.directory = absolute(&self.directory, directory);
    }

    /// Runs the lines until one of them starts a service.
    pub fn text(&mut self, text: &str) -> Started {
        self.depth += 1;
        let started = self.lines(text);
        self.depth -= 1;
        started.unwrap_or(if mentions(text) { Started::Unclear } else { Started::Other })
    }

    fn lines(&mut self, text: &str) -> Option<Started> {
        let (mut within, mut tested) = (0_usize, false);
        for Command { before, words } in commands(text) {
            if self.is_beyond_limits() {
                return Some(Started::Unclear);
            }
            let mut words = words.as_slice();
            tested = before == "||" || before == "&&" && tested;
            while let Some((first, rest)) = words.split_first() {
                match first.as_str() {
                    "{" => within += 1,
                    "then" | "else" | "do" | "!" => {}
                    _ => break,
                }
                words = rest;
            }
            let is_unconditional = within == 0 && !tested;
            match words.first().map(String::as_str) {
                Some("if" | "while" | "until" | "for" | "case" | "select" | "function") => within += 1,
                Some("fi" | "done" | "esac" | "}") => within = within.saturating_sub(1),
                Some("[" | "[[" | "test") => tested = true,
                Some("elif") | None => {}
                Some("exit" | "return") if is_unconditional => return None,
                Some(_) => match self.command(words, is_unconditional) {
                    Started::Service(words) if is_unconditional => return Some(Started::Service(words)),
                    Started::Service(_) | Started::Unclear => return Some(Started::Unclear),
                    Started::Program | Started::Other => {}
                },
            }
        }
        None
    }

    /// Runs one command whose words are not expanded yet. If the command depends on a condition, the variables that it
    /// sets are unknown.
    fn command(&mut self, words: &[String], is_unconditional: bool) -> Started {
        let assigned =
            words.iter().take_while(|word| word.split_once('=').is_some_and(|(key, _)| is_name(key))).count();
        let (assignments, words) = words.split_at(assigned);
        for word in assignments {
            self.assign(word, is_unconditional, !words.is_empty());
        }
        let expanded: Vec<String> = words.iter().flat_map(|word| self.expand(word, true)).collect();
        let second = expanded.get(1).cloned().unwrap_or_default();
        match expanded.first().map(String::as_str) {
            Some("export" | "declare" | "typeset" | "readonly" | "local") => {
                for word in words.iter().skip(1).filter(|word| !word.starts_with('-')) {
                    self.assign(word, is_unconditional, true);
                }
            }
            Some("source" | ".") => {
                // Always use the variables of a sourced file: a condition before `source` only means that the file is
                // optional.
                if let Some(text) = (self.read)(&absolute(&self.directory, &second)).filter(|_| self.depth < DEEPEST) {
                    self.text(&text);
                }
            }
            Some("cd") => self.change_directory(&second),
            Some("set") => match (second.as_str(), expanded.get(2).map(String::as_str)) {
                ("-a", _) | ("-o", Some("allexport")) => self.exports = true,
                ("+a", _) | ("+o", Some("allexport")) => self.exports = false,
                _ => {}
            },
            Some("unset") => expanded.iter().for_each(|name| {
                self.environment.remove(name);
                self.own.remove(name);
            }),
            Some(_) => return self.run(&expanded),
            None => {}
        }
        Started::Other
    }

    /// Handles `NAME=value`, and `NAME` alone, which exports the variable.
    fn assign(&mut self, word: &str, is_unconditional: bool, exports: bool) {
        let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        let value = value.map(|value| self.expand(value, false).concat());
        let Some(mut value) = value.or_else(|| self.own.remove(name)) else { return };
        if value.len() > LONGEST_VALUE {
            self.room.set(None);
            return;
        }
        if !is_unconditional {
            value.push(UNKNOWN);
        }
        let is_exported = exports || self.exports || self.environment.contains_key(name);
        if is_exported { &mut self.environment } else { &mut self.own }.insert(name.to_owned(), value);
    }

    /// Expands a word into one or more words. Without `splits`, as in an assignment, the result is one word.
    fn expand(&self, word: &str, splits: bool) -> Vec<String> {
        let (mut words, mut last, mut quote) = (Vec::new(), None::<String>, None);
        let mut rest = word;
        while let Some(c) = rest.chars().next() {
            if self.is_beyond_limits() {
                return vec![UNKNOWN.to_string()];
            }
            rest = rest.get(c.len_utf8()..).unwrap_or_default();
            match (quote, c) {
                (Some(open), c) if c == open => quote = None,
                (None, '\'' | '"') => {
                    quote = Some(c);
                    last.get_or_insert_default();
                }
                (Some('\''), c) => last.get_or_insert_default().push(c),
                (_, '\\') => {
                    let next = rest.chars().next().unwrap_or('\\');
                    rest = rest.get(next.len_utf8()..).unwrap_or_default();
                    if quote.is_some() && !['"', '\\', '$', '`'].contains(&next) {
                        last.get_or_insert_default().push('\\');
                    }
                    last.get_or_insert_default().push(next);
                }
                (_, '`') => {
                    rest = rest.split_once('`').map_or("", |(_, rest)| rest);
                    last.get_or_insert_default().push(UNKNOWN);
                }
                (_, '$') => {
                    let (value, after) = self.variable(rest);
                    self.room.set(self.room.get().and_then(|room| room.checked_sub(value.len())));
                    rest = after;
                    match quote {
                        // Without quotes, the value is split at whitespace.
                        None if splits => {
                            for (at, part) in value.split(char::is_whitespace).enumerate() {
                                words.extend(last.take_if(|_| at > 0));
                                if !part.is_empty() {
                                    last.get_or_insert_default().push_str(part);
                                }
                            }
                        }
                        _ => last.get_or_insert_default().push_str(&value),
                    }
                }
                (_, c) => last.get_or_insert_default().push(c),
            }
        }
        words.extend(last);
        words
    }

    /// Returns the value of the expression after a `$`, and the remaining text.
    fn variable<'t>(&self, text: &'t str) -> (String, &'t str) {
        let value = |name: &str| match (name, name.parse::<usize>()) {
            ("@" | "*", _) => Some(self.arguments.get(1..).unwrap_or_default().join(" ")),
            (_, Ok(at)) => self.arguments.get(at).cloned(),
            (name, _) if is_name(name) => self.environment.get(name).or(self.own.get(name)).cloned(),
            _ => Some(UNKNOWN.to_string()),
        };
        if let Some(rest) = text.strip_prefix('{') {
            let (within, rest) = rest.split_at(closing(rest, '{', '}'));
            let rest = rest.get(1..).unwrap_or_default();
            let name = within.find([':', '-', '=', '%', '#', '/']).map_or(within, |at| within.split_at(at).0);
            let modifier = within.strip_prefix(name).unwrap_or_default();
            let default = modifier.trim_start_matches(':').strip_prefix(['-', '=']);
            return match (modifier, default) {
                ("", _) => (value(name).unwrap_or_default(), rest),
                (_, Some(default)) => {
                    let value = value(name).filter(|value| !value.is_empty() || !modifier.starts_with(':'));
                    (value.unwrap_or_else(|| self.expand(default, false).concat()), rest)
                }
                _ => (UNKNOWN.to_string(), rest),
            };
        }
        if let Some(rest) = text.strip_prefix('(') {
            let rest = rest.get(closing(rest, '(', ')') + 1..).unwrap_or_default();
            return (UNKNOWN.to_string(), rest);
        }
        let letters = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
        let first = text.chars().next();
        let end = match first {
            Some(c) if c.is_ascii_digit() || "@*#?$!-".contains(c) => 1,
            _ => letters,
        };
        let (name, rest) = text.split_at(end);
        if name.is_empty() { ("$".to_owned(), rest) } else { (value(name).unwrap_or_default(), rest) }
    }
}

/// Whether `text` is a valid name of a variable.
pub(super) fn is_name(text: &str) -> bool {
    !text.starts_with(|c: char| c.is_ascii_digit())
        && !text.is_empty()
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// The position of the bracket that closes the one before `text`.
fn closing(text: &str, open: char, close: char) -> usize {
    let mut depth = 1;
    let found = text.char_indices().find(|(_, c)| {
        depth += i32::from(*c == open) - i32::from(*c == close);
        depth == 0
    });
    found.map_or(text.len(), |(at, _)| at)
}

/// A command before expansion, without its redirections, and the operator before the command.
#[derive(Default)]
struct Command {
    before: String,
    words: Vec<String>,
}

fn commands(text: &str) -> Vec<Command> {
    let (mut found, mut command) = (Vec::new(), Command::default());
    let (mut word, mut is_file) = (None::<String>, false);
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let after = rest.get(c.len_utf8()..).unwrap_or_default();
        let length = match c {
            '\\' if after.starts_with('\n') => {
                rest = after.get(1..).unwrap_or_default();
                continue;
            }
            '\\' => 1 + after.chars().next().map_or(0, char::len_utf8),
            '\'' | '`' => after.find(c).map_or(rest.len(), |at| at + 2),
            '"' => {
                let mut escaped = false;
                let end = after.find(|c| {
                    let ends = c == '"' && !escaped;
                    escaped = c == '\\' && !escaped;
                    ends
                });
                end.map_or(rest.len(), |at| at + 2)
            }
            '$' if after.starts_with('(') => 3 + closing(after.get(1..).unwrap_or_default(), '(', ')'),
            '$' if after.starts_with('{') => 3 + closing(after.get(1..).unwrap_or_default(), '{', '}'),
            '#' if word.is_none() => {
                rest = after.find('\n').and_then(|at| after.get(at..)).unwrap_or_default();
                continue;
            }
            '<' | '>' => {
                // A redirection may have a file descriptor before and after it, as in `2>&1`. Neither is an argument.
                let number = word.take().filter(|word| word.parse::<u8>().is_err());
                command.words.extend(number);
                is_file = true;
                rest = after.trim_start_matches(['<', '>', '&', '|']).trim_start_matches([' ', '\t']);
                continue;
            }
            '&' if after.starts_with('>') => {
                rest = after;
                continue;
            }
            ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '(' | ')' => {
                command.words.extend(word.take().filter(|_| !std::mem::take(&mut is_file)));
                rest = after;
                if !c.is_whitespace() || c == '\n' {
                    let twice = after.starts_with(c) && ['&', '|', ';'].contains(&c);
                    rest = after.get(usize::from(twice)..).unwrap_or_default();
                    let before = c.to_string().repeat(1 + usize::from(twice));
                    found.push(std::mem::replace(&mut command, Command { before, words: Vec::new() }));
                }
                continue;
            }
            c => c.len_utf8(),
        };
        let (part, after) = rest.split_at(length.min(rest.len()));
        word.get_or_insert_default().push_str(part);
        rest = after;
    }
    command.words.extend(word.filter(|_| !is_file));
    found.push(command);
    found
}
