//! The assignments of an `EnvironmentFile=`, as systemd 252 reads them (`env-file.c`).

use std::str::Chars;

const NEWLINE: [char; 2] = ['\n', '\r'];
const BLANK: [char; 2] = [' ', '\t'];

/// Names and values, in the order of the file. systemd then drops invalid names, such as `export NAME` or one that
/// begins with a byte order mark.
pub fn assignments(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut name = String::new();
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        match c {
            '\n' | '\r' => name.clear(),
            ' ' | '\t' if name.is_empty() => {}
            '#' | ';' if name.is_empty() => _ = unquoted(&mut rest),
            '=' if !name.is_empty() => {
                found.push((name.trim_end_matches(BLANK).to_owned(), value(&mut rest)));
                name.clear();
            }
            c => name.push(c),
        }
    }
    found
}

/// Any number of quoted parts, which may have several lines, and then the rest of the line.
fn value(rest: &mut Chars<'_>) -> String {
    let mut value = String::new();
    loop {
        let text = rest.as_str().trim_start_matches(BLANK);
        *rest = text.chars();
        if text.starts_with('\'') {
            value.extend(rest.by_ref().skip(1).take_while(|c| *c != '\''));
        } else if text.starts_with('"') {
            rest.next();
            value += &double_quoted(rest);
        } else {
            return value + &unquoted(rest);
        }
    }
}

fn double_quoted(rest: &mut Chars<'_>) -> String {
    let mut value = String::new();
    loop {
        match rest.next() {
            Some('"') | None => return value,
            Some('\\') => match rest.next() {
                Some('\n') | None => {}
                Some(c @ ('"' | '\\' | '`' | '$')) => value.push(c),
                Some(c) => value.extend(['\\', c]),
            },
            Some(c) => value.push(c),
        }
    }
}

/// The rest of the line, which a backslash continues. Quotes and `#` are ordinary characters here.
fn unquoted(rest: &mut Chars<'_>) -> String {
    let mut value = String::new();
    let mut end = 0;
    while let Some(c) = rest.next().filter(|c| !NEWLINE.contains(c)) {
        match c {
            '\\' => value.extend(rest.next().filter(|c| !NEWLINE.contains(c))),
            c => value.push(c),
        }
        if !BLANK.contains(&c) {
            end = value.len();
        }
    }
    value.truncate(end);
    value
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_file_is_read_as_systemd_reads_it() {
        for (text, expected) in [
            (" A = b c \r\n#A=d\r\n ;A=e\r\nB=\"f\"\r\n", "A=b c|B=f"),
            ("A=b # c\nB=\"d\" # e", "A=b # c|B=d# e"),
            ("A='b\nB=c'\n", "A=b\nB=c"),
            ("A=/b\\\n/c\\ d\\ \n", "A=/b/c d "),
            (r#"A="b\"\$\n" 'c\'d"e""#, r#"A=b"$\nc\d"e""#),
            ("# it's\nword\nA=\nB=\"c", "A=|B=c"),
            ("\u{feff}A=b\nexport B=c", "\u{feff}A=b|export B=c"),
        ] {
            let found: Vec<String> =
                super::assignments(text).iter().map(|(name, value)| format!("{name}={value}")).collect();
            assert_eq!(found.join("|"), expected, "{text:?}");
        }
    }
}
