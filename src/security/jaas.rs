//! Reads logins from Java's JAAS configurations for `access` and `session`: a property such as `sasl.jaas.config`, or a
//! file with several sections.
//!
//! Java uses `StreamTokenizer` for both: words, texts in quotes with backslash escapes, and comments as in Java.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

type Options = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    /// One of `=`, `;`, `{`, `}`.
    Sign(char),
}

/// The options of the first login module in a property.
pub(crate) fn options(text: &str) -> Option<Options> {
    first_module(&tokens(text))
}

/// The options of the first login module in the section `name` of a file.
pub(crate) fn section(file: &str, name: &str) -> Option<Options> {
    let tokens = tokens(file);
    let begins = |pair: &[Token]| matches!(pair, [Token::Word(word), Token::Sign('{')] if word == name);
    let start = tokens.windows(2).position(begins)?;
    first_module(tokens.get(start + 2..)?)
}

/// A module is its class, a flag such as `required`, and options, up to a semicolon.
fn first_module(tokens: &[Token]) -> Option<Options> {
    let end = tokens.iter().position(|token| *token == Token::Sign(';')).unwrap_or(tokens.len());
    let module = tokens.get(..end)?;
    let option = |three: &[Token]| match three {
        [Token::Word(name), Token::Sign('='), Token::Word(value)] => Some((name.clone(), value.clone())),
        _ => None,
    };
    (module.len() > 1).then(|| module.windows(3).filter_map(option).collect())
}

fn tokens(text: &str) -> Vec<Token> {
    let (mut chars, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(c) = chars.next() {
        match c {
            c if c.is_whitespace() => {}
            '=' | ';' | '{' | '}' => tokens.push(Token::Sign(c)),
            '"' | '\'' => tokens.push(Token::Word(quoted(&mut chars, c))),
            '/' if chars.peek() == Some(&'/') => {
                let _ = chars.by_ref().find(|c| *c == '\n');
            }
            '/' if chars.peek() == Some(&'*') => {
                let mut before = ' ';
                let _ = chars.by_ref().skip(1).find(|c| std::mem::replace(&mut before, *c) == '*' && *c == '/');
            }
            c => {
                let mut word = String::from(c);
                while let Some(next) = chars.next_if(|c| !c.is_whitespace() && !"=;{}\"'".contains(*c)) {
                    word.push(next);
                }
                tokens.push(Token::Word(word));
            }
        }
    }
    tokens
}

fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();
    while let Some(c) = chars.next() {
        match c {
            '\\' => text.extend(chars.next().map(|escaped| match escaped {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            })),
            c if c == quote => break,
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pairs(options: Option<Options>) -> Vec<(String, String)> {
        options.expect("a module").into_iter().collect()
    }

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn a_property_is_read_as_java_reads_it() {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule required\n username=\"a;b\" password='c=\\'d\\\\' user_x=y;";
        assert_eq!(pairs(options(text)), [pair("password", "c='d\\"), pair("user_x", "y"), pair("username", "a;b")]);
        assert_eq!(options(""), None);
        assert_eq!(options("only.A.Class"), None);
    }

    #[test]
    fn a_section_of_a_file_is_found_by_its_name() {
        let file = "// KafkaServer {\n/* Client { ** / */ Client { a.B required username=\"zoo\"; };\nKafkaServer { a.B required username=\"x\"; c.D optional username=\"y\"; };";
        assert_eq!(pairs(section(file, "KafkaServer")), [pair("username", "x")]);
        assert_eq!(pairs(section(file, "Client")), [pair("username", "zoo")]);
        assert_eq!(section(file, "KafkaClient"), None);
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "[a-z\"'\\\\ ={};/*\n]{0,60}") {
            let _ = (options(&text), section(&text, "a"));
        }
    }
}
