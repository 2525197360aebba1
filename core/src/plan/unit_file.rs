//! The lines of a unit file, as systemd reads them.

/// The lines of a unit with their numbers: trimmed and without comments. A line that ends in a backslash is joined with
/// the next one.
pub fn unit_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut continues = false;
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        // A continued line may contain comment lines, which do not end it.
        if line.starts_with(['#', ';']) {
            continue;
        }
        let part = line.strip_suffix('\\');
        match lines.last_mut().filter(|_| continues) {
            Some((_, last)) => *last = format!("{last} {}", part.unwrap_or(line)),
            None => lines.push((number, part.unwrap_or(line).to_owned())),
        }
        continues = part.is_some();
    }
    lines
}
