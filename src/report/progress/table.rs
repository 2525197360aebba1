//! The progress of long work for a terminal: one table that is drawn again in place.
//!
//! Between two drawings the cursor rests on an empty line above the table, and a drawing erases only from there
//! downwards. So a terminal that rewraps its lines after a resize, or an echoed `^C`, cannot make it erase earlier
//! output.

use super::{Step, WorkProgress, span};

/// Moves the cursor to the beginning of its line, and erases from there to the end of the screen.
const ERASE: &str = "\r\x1b[J";
/// While wrapping is off, a line takes one row even if its characters are wide, or the terminal has just shrunk.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";
/// The widths of `10 of 12 done` and of `59m 59s`. They are fixed, so that the columns do not jump.
const STATE_WIDTH: usize = 13;
const TIME_WIDTH: usize = 7;
/// Below this width for the names, the column of times is left out.
const LEAST_NAME_WIDTH: usize = 16;

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub columns: usize,
    pub rows: usize,
}

/// What to write to replace the last drawing. It never has more lines than fit. `error` says why `work` may be old.
pub fn redraw(work: Option<&WorkProgress>, error: Option<&str>, size: Size) -> String {
    let (width, height) = (size.columns.saturating_sub(1).max(1), size.rows.saturating_sub(1));
    let mut notes: Vec<String> = error.iter().flat_map(|error| wrap(error, width)).collect();
    let mut lines = Vec::new();
    if let Some(work) = work {
        notes.extend(details(work).flat_map(|detail| wrap(&detail, width)));
        let (mut rows, current) = rows(work, width);
        // What is least important goes first: the way back, the heads of the columns, the rows far from the current
        // one.
        let room = height.saturating_sub(1 + notes.len()).max(1);
        let way_back: Vec<String> = way_back(work).iter().flat_map(|text| wrap(text, width)).collect();
        if rows.len() + way_back.len() <= room {
            notes.extend(way_back);
        } else if rows.len() > room {
            let first = current.saturating_sub(room / 2).clamp(1, rows.len() - room);
            rows = rows.into_iter().skip(first).take(room).collect();
        }
        lines.push(cut(&headline(work), width));
        lines.extend(rows);
    }
    lines.extend(notes);
    lines.truncate(height);
    let up = if lines.is_empty() { String::new() } else { format!("\r\x1b[{}A", lines.len()) };
    let text: String = lines.iter().map(|line| format!("\n{line}")).collect();
    format!("{ERASE}{WRAP_OFF}{text}{WRAP_ON}{up}")
}

/// What to write to replace the last drawing by the whole table, which stays. The cursor ends below it.
pub fn last(work: Option<&WorkProgress>, error: Option<&str>, size: Size) -> String {
    let mut lines = Vec::new();
    if let Some(work) = work {
        lines.push(headline(work));
        lines.extend(rows(work, size.columns.saturating_sub(1).max(1)).0);
        lines.extend(details(work).chain(way_back(work)));
    }
    lines.extend(error.map(str::to_owned));
    let text: String = lines.iter().map(|line| format!("\n{}", printable(line))).collect();
    format!("{ERASE}{text}\n\n")
}

fn headline(work: &WorkProgress) -> String {
    let took = work.seconds.map_or_else(String::new, |_| format!(", {}", span(work.seconds)));
    format!("{}: {}{took}", work.title, work.status)
}

/// The heads of the columns and all rows, and the index of the row that is in progress.
fn rows(work: &WorkProgress, width: usize) -> (Vec<String>, usize) {
    let mut named: Vec<(String, &Step)> = Vec::new();
    for (index, step) in work.steps.iter().enumerate() {
        named.push((work.numbered(index, step), step));
        named.extend(step.nodes.iter().map(|node| (format!("     {}", node.name), node)));
    }
    let has_time = width >= LEAST_NAME_WIDTH + STATE_WIDTH + TIME_WIDTH + 4;
    let room = width.saturating_sub(STATE_WIDTH + 2 + if has_time { TIME_WIDTH + 2 } else { 0 });
    let names = named.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0).min(room.max(LEAST_NAME_WIDTH));
    let row = |name: &str, state: &str, time: &str| {
        let time = if has_time { time } else { "" };
        cut(format!("{:<names$}  {state:<STATE_WIDTH$}  {time:>TIME_WIDTH$}", cut(name, names)).trim_end(), width)
    };
    let mut rows = vec![row("STEP", "STATE", "TIME")];
    rows.extend(named.iter().map(|(name, step)| row(name, &step.status(), &span(step.seconds))));
    let current = named.iter().rposition(|(_, step)| step.state.is_current());
    (rows, current.map_or(named.len(), |index| index + 1))
}

/// What each step and each node waits for, or why it has failed.
fn details(work: &WorkProgress) -> impl Iterator<Item = String> {
    let steps = work.steps.iter().enumerate().flat_map(|(index, step)| {
        let nodes = step.nodes.iter().map(|node| (node.name.clone(), node));
        [(format!("step {}", index + 1), step)].into_iter().chain(nodes)
    });
    steps.filter(|(_, step)| !step.detail.is_empty()).map(|(name, step)| format!("{name}: {}", step.detail))
}

fn way_back(work: &WorkProgress) -> Option<String> {
    (!work.way_back.is_empty()).then(|| format!("way back: {}", work.way_back))
}

/// A control character in a text from another node must not move the cursor.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// At most `width` characters, with two dots if some are missing.
fn cut(text: &str, width: usize) -> String {
    match printable(text) {
        text if text.chars().count() <= width => text,
        text => text.chars().take(width.saturating_sub(2)).chain("..".chars()).take(width).collect(),
    }
}

/// Breaks a text between words into lines of at most `width` characters, and within words that are longer.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in printable(text).split_whitespace() {
        for part in word.chars().collect::<Vec<_>>().chunks(width) {
            match lines.last_mut().filter(|line| line.chars().count() + part.len() < width) {
                Some(line) => line.extend([' '].iter().chain(part)),
                None => lines.push(part.iter().collect()),
            }
        }
    }
    lines
}
