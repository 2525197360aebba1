//! Names characters that an operator cannot see, for the error messages of `file`. Text that was copied from a web page
//! or a word processor often has them.

/// The end of the message for a syntax error at the byte `at`, if an invisible character may be its cause: one at that
/// place, or one in the same line that is neither in quotes nor in a comment.
pub(super) fn in_syntax(text: &str, at: usize) -> Option<String> {
    let (before, rest) = text.split_at_checked(at)?;
    let line = text[before.rfind('\n').map_or(0, |end| end + 1)..].lines().next()?;
    let mut quote = None;
    let unquoted = line.chars().filter(|c| {
        match quote {
            None if ['"', '\''].contains(c) => quote = Some(*c),
            Some(open) if open == *c => quote = None,
            None | Some(_) => {}
        }
        quote.is_none()
    });
    rest.chars().take(1).chain(unquoted.take_while(|c| *c != '#')).find_map(hint)
}

/// The end of the message about a key or value, if that has an invisible character.
pub(super) fn in_text(text: &str) -> Option<String> {
    text.chars().find_map(hint)
}

fn hint(c: char) -> Option<String> {
    let name = match c {
        // NUL stands for a hidden secret.
        ' ' | '\t' | '\n' | '\r' | '\0' => return None,
        '\u{a0}' | '\u{202f}' | '\u{2007}' => "a no-break space",
        '\u{ad}' => "a soft hyphen",
        '\u{200b}'..='\u{200d}' | '\u{2060}'..='\u{2064}' | '\u{34f}' | '\u{180e}' => "a character without width",
        '\u{200e}' | '\u{200f}' | '\u{61c}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => "a direction mark",
        '\u{feff}' => "a byte order mark",
        '\u{fe00}'..='\u{fe0f}' | '\u{e0000}'..='\u{e01ef}' => "a modifier",
        '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}' => "a filler",
        c if c.is_control() => "a control character",
        c if c.is_whitespace() => "a special space",
        _ => return None,
    };
    Some(format!("; the line has the invisible character U+{:04X} ({name}): type the line again", u32::from(c)))
}
