//! Reads Java's JAAS configurations: a property such as `sasl.jaas.config`, or a file with several sections. `access`
//! and `session` take a login from them, and `cluster::preconditions::logins` asks whether Java accepts them.
//!
//! The JDK reads the file and Kafka reads the property, each with a `StreamTokenizer`. A login is also taken from a
//! text that they refuse: only kafka-node reads `client.properties_file`, and a running JVM keeps what it has read.
//!
//! Errors quote nothing of the text, because any part of it may be a password.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::path::PathBuf;
use std::str::Chars;

use crate::config::Config;
use crate::model::Role;

/// The system property that names the file.
const FILE_PROPERTY: &str = "java.security.auth.login.config";
/// Prefixes of the system properties that the JVM or the plan sets.
const BUILT_IN: [&str; 10] =
    ["file.", "java.", "jdk.", "kafka.logs", "line.", "log4j", "os.", "path.", "sun.", "user."];
const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// One login module.
pub struct Module {
    class: String,
    /// The login fails if this module fails.
    is_required: bool,
    options: BTreeMap<String, String>,
}

impl Module {
    /// The passwords with which a server of `PLAIN` admits its users.
    pub(super) fn passwords_of_users(&self) -> Vec<String> {
        self.options.iter().filter(|(name, _)| name.starts_with("user_")).map(|(_, value)| value.clone()).collect()
    }

    /// Whether a server with this module accepts a PLAIN login (`PlainServerCallbackHandler`).
    pub(super) fn accepts(&self, user: &str, password: &str) -> bool {
        self.options.get(&format!("user_{user}")).is_some_and(|it| it == password)
    }

    /// The keytab of a Kerberos login, and whether the login fails without it. Java may also use a ticket cache, and
    /// reads the keytab of a login that only accepts connections later (`Krb5LoginModule`).
    pub fn keytab(&self) -> Option<(&str, bool)> {
        let option = |name: &str| self.options.get(name).map(|value| value.eq_ignore_ascii_case("true"));
        let is_used = self.class == KERBEROS && option("useKeyTab") == Some(true);
        let others = ["useTicketCache", "tryFirstPass", "useFirstPass"].into_iter().any(|it| option(it) == Some(true));
        let is_needed = self.is_required && !others && option("isInitiator") != Some(false);
        Some((self.options.get("keyTab").filter(|_| is_used)?, is_needed))
    }
}

/// The modules of each section of a file.
pub type Sections = BTreeMap<String, Vec<Module>>;
/// A user and a password.
pub type Login = (String, String);

/// The JAAS entry of a SCRAM user.
pub(crate) fn scram_login(user: &str, password: &str) -> String {
    format!("{SCRAM_MODULE} username=\"{user}\" password=\"{password}\";")
}

/// The JAAS file of one JVM.
#[derive(Clone)]
pub struct JaasFile {
    pub path: PathBuf,
    /// The JVM's `-D` options, which Java puts in the place of `${name}`.
    properties: BTreeMap<String, String>,
    /// An agent or a file of options may set more system properties.
    has_more: bool,
}

impl fmt::Debug for JaasFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

impl JaasFile {
    /// `None` if the JVM of this role has no JAAS file, or if only Java can find it.
    pub fn of(config: &Config, role: Role) -> Option<JaasFile> {
        let options = || config.jvm(role).1.iter().map(|option| option.text.as_str());
        let properties = options().filter_map(|option| option.strip_prefix("-D")).map(|property| {
            let (name, value) = property.split_once('=').unwrap_or((property, ""));
            (name.to_owned(), value.to_owned())
        });
        let sets_more = |option: &str| {
            ["@", "-javaagent", "-agent", "-XX:VMOptionsFile"].iter().any(|prefix| option.starts_with(prefix))
        };
        let mut file =
            JaasFile { path: PathBuf::new(), properties: properties.collect(), has_more: options().any(sets_more) };
        let named = file.properties.get(FILE_PROPERTY)?;
        // A second `=` tells Java to read no other file.
        let named = named.strip_prefix('=').unwrap_or(named);
        let named = file.expanded(named).unwrap_or_else(|| named.to_owned());
        let path = match named.split_once(':') {
            _ if named.contains("${") => return None,
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("file") => {
                decoded(rest.strip_prefix("//localhost").or(rest.strip_prefix("//")).unwrap_or(rest))
            }
            Some(("http" | "https" | "jar" | "ftp", _)) => return None,
            Some(_) | None => named.clone(),
        };
        // A relative path begins at the JVM's working directory.
        file.path = config.paths.state_dir.join(role.as_str()).join(path);
        Some(file)
    }

    /// The sections in the `text` of this file, or why Java refuses it. A section without modules does not count.
    pub fn sections(&self, text: &str) -> Result<Sections, String> {
        let (mut reader, mut sections) = (Reader::new(text, Syntax::File), Sections::new());
        while let Some(name) = reader.next() {
            reader.expect('{')?;
            let mut modules = Vec::new();
            while !reader.takes('}') {
                modules.push(reader.module(|value| self.expanded(value))?);
            }
            reader.expect(';')?;
            if sections.insert(name.text().unwrap_or_default().to_owned(), modules).is_some() {
                return Err(format!("the section that ends in line {} has the name of an earlier one", reader.line));
            }
        }
        sections.retain(|_, modules| !modules.is_empty());
        Ok(sections)
    }

    /// The login for a SASL mechanism in the first of the sections `names` that the `text` of this file has.
    pub fn login(&self, text: &str, names: &[&str], mechanism: &str) -> Option<Login> {
        match self.sections(text) {
            Ok(sections) => chosen_login(names.iter().find_map(|name| sections.get(*name))?, mechanism),
            Err(_) => {
                let tokens = Reader::new(text, Syntax::Lenient).rest();
                let section = |name: &&str| {
                    let begins = |pair: &[Token]| matches!(pair, [it, Token::Sign('{')] if it.text() == Some(*name));
                    tokens.get(tokens.windows(2).position(begins)?..)?.split(|it| *it == Token::Sign('}')).next()
                };
                chosen_login(&lenient_modules(names.iter().find_map(section)?), mechanism)
            }
        }
    }

    /// Whether a ZooKeeper server with the `text` of this file is sure to accept `login` by DIGEST-MD5. One with a Kerberos
    /// login offers only that mechanism (`SecurityUtils.createSaslServer`).
    pub(crate) fn serves_digest(&self, text: &str, (user, password): &Login) -> bool {
        let Some(modules) = self.sections(text).ok().and_then(|mut all| all.remove("Server")) else { return false };
        let has_other_section = self.properties.contains_key("zookeeper.sasl.serverconfig");
        let has_kerberos = modules.iter().any(|module| module.class.ends_with("Krb5LoginModule"));
        // Only the JVM knows the value of that property.
        let is_unknown = password.contains("${");
        !has_other_section && !has_kerberos && !is_unknown && modules.iter().any(|it| it.accepts(user, password))
    }

    /// The value with system properties in the place of `${name}`. `None` if Java refuses it: a property is not set, or
    /// nothing is left. A property that only the JVM may know stays as it is.
    fn expanded(&self, value: &str) -> Option<String> {
        let (mut text, mut rest) = (String::new(), value);
        while let Some((before, after)) = rest.split_once("${") {
            // `${{..}}` is no reference.
            let end = if after.starts_with('{') { "}}" } else { "}" };
            let Some((name, after)) = after.split_once(end) else { break };
            let may_exist = self.has_more || BUILT_IN.iter().any(|prefix| name.starts_with(prefix));
            text.push_str(before);
            match self.properties.get(name) {
                _ if name == "/" => text.push('/'),
                Some(property) => text.push_str(property),
                None if may_exist || name.starts_with('{') => text.push_str(&format!("${{{name}{end}")),
                None => return None,
            }
            rest = after;
        }
        Some(text + rest).filter(|text| !text.is_empty() || value.is_empty())
    }
}

/// The one login module in a property, or why Kafka refuses the property.
pub fn property(text: &str) -> Result<Module, String> {
    let mut reader = Reader::new(text, Syntax::Property);
    let module = reader.module(|value| Some(value.to_owned()))?;
    match reader.next() {
        None => Ok(module),
        Some(_) => Err(reader.expected("the end, because a property has only one login module")),
    }
}

/// The login in a property.
pub fn property_login(text: &str) -> Option<Login> {
    let lenient = |_| lenient_modules(&Reader::new(text, Syntax::Lenient).rest());
    chosen_login(&property(text).map_or_else(lenient, |module| vec![module]), "")
}

/// Kafka logs in with any user and password of the section: it takes them from a hash set. If they differ, those in the
/// module of the mechanism are the ones that can work.
fn chosen_login(modules: &[Module], mechanism: &str) -> Option<Login> {
    let family = mechanism.split('-').next().unwrap_or_default().to_ascii_lowercase();
    let of_mechanism = modules.iter().filter(|module| module.class.to_ascii_lowercase().contains(&family));
    let login =
        |Module { options, .. }: &Module| options.get("username").cloned().zip(options.get("password").cloned());
    of_mechanism.chain(modules).find_map(login)
}

fn lenient_modules(tokens: &[Token]) -> Vec<Module> {
    let option = |three: &[Token]| match three {
        [name, Token::Sign('='), value] => Some((name.text()?.to_owned(), value.text()?.to_owned())),
        _ => None,
    };
    let module = |tokens: &[Token]| Module {
        class: String::new(),
        is_required: false,
        options: tokens.windows(3).filter_map(option).collect(),
    };
    tokens.split(|token| *token == Token::Sign(';')).map(module).collect()
}

/// The path of a URL, with a byte in the place of each `%20`.
fn decoded(path: &str) -> String {
    let mut parts = path.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.split_at_checked(2).and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 16).ok()?, rest))) {
            Some((byte, rest)) => bytes.extend([&[byte], rest.as_bytes()].concat()),
            None => bytes.extend([b"%", part.as_bytes()].concat()),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    File,
    Property,
    /// Every character without a meaning of its own is part of a word.
    Lenient,
}

#[derive(Clone, PartialEq, Eq)]
enum Token {
    /// A word, or a text in double quotes.
    Text(String),
    /// A text in single quotes. In a file only the name of a section may have them.
    SingleQuoted(String),
    /// Any other character, or the first one of a number.
    Sign(char),
}

impl Token {
    fn text(&self) -> Option<&str> {
        match self {
            Token::Text(text) | Token::SingleQuoted(text) => Some(text),
            Token::Sign(_) => None,
        }
    }
}

#[derive(Clone)]
struct Reader<'a> {
    chars: Peekable<Chars<'a>>,
    syntax: Syntax,
    line: usize,
}

impl Reader<'_> {
    fn new(text: &str, syntax: Syntax) -> Reader<'_> {
        Reader { chars: text.chars().peekable(), syntax, line: 1 }
    }

    /// A module is its class, a flag such as `required`, and options, up to a semicolon.
    fn module(&mut self, expanded: impl Fn(&str) -> Option<String>) -> Result<Module, String> {
        let class = self.text("the class of a login module")?;
        let flag = "required, requisite, sufficient or optional after the class";
        let given = self.text(flag)?.to_ascii_lowercase();
        if !FLAGS.contains(&given.as_str()) {
            return Err(self.expected(flag));
        }
        let mut options = BTreeMap::new();
        while !self.takes(';') {
            let name = match self.text("an option, or a semicolon after the last one") {
                // Kafka ignores an option whose name is a number.
                Err(_) if self.syntax == Syntax::Property && self.clone().takes('=') => String::new(),
                name => name?,
            };
            self.expect('=')?;
            let value = expanded(&self.text("a value in double quotes")?);
            let value = value.ok_or_else(|| self.expected("a -D option of the JVM with a value for each ${name}"))?;
            options.insert(name, value);
        }
        Ok(Module { class, is_required: given.starts_with("requi"), options })
    }

    fn text(&mut self, what: &str) -> Result<String, String> {
        match self.next() {
            Some(Token::Text(text)) => Ok(text),
            Some(Token::SingleQuoted(text)) if self.syntax != Syntax::File => Ok(text),
            Some(Token::SingleQuoted(_) | Token::Sign(_)) | None => Err(self.expected(what)),
        }
    }

    fn expect(&mut self, sign: char) -> Result<(), String> {
        if self.next() == Some(Token::Sign(sign)) { Ok(()) } else { Err(self.expected(&format!("\"{sign}\""))) }
    }

    /// Reads the next token only if it is this sign.
    fn takes(&mut self, sign: char) -> bool {
        let mut ahead = self.clone();
        let found = ahead.next() == Some(Token::Sign(sign));
        if found {
            *self = ahead;
        }
        found
    }

    fn expected(&self, what: &str) -> String {
        format!("expected {what} in line {}", self.line)
    }

    fn rest(mut self) -> Vec<Token> {
        std::iter::from_fn(|| self.next()).collect()
    }

    fn next(&mut self) -> Option<Token> {
        loop {
            match self.char()? {
                '\0'..=' ' => {}
                '"' => return Some(Token::Text(self.quoted('"'))),
                '\'' => return Some(Token::SingleQuoted(self.quoted('\''))),
                '/' if self.chars.next_if_eq(&'*').is_some() => {
                    while self.char()? != '*' || self.chars.next_if_eq(&'/').is_none() {}
                }
                // For Java one slash begins a comment too.
                '/' if self.syntax != Syntax::Lenient || self.chars.peek() == Some(&'/') => {
                    while !matches!(self.char()?, '\n' | '\r') {}
                }
                c if self.syntax != Syntax::Lenient && is_of_number(c) => {
                    while self.chars.next_if(|c| c.is_ascii_digit() || *c == '.').is_some() {}
                    return Some(Token::Sign(c));
                }
                c if !self.syntax.is_of_word(c) => return Some(Token::Sign(c)),
                c => {
                    let (mut word, syntax) = (String::from(c), self.syntax);
                    word.extend(std::iter::from_fn(|| self.chars.next_if(|c| syntax.is_of_word(*c))));
                    return Some(Token::Text(word));
                }
            }
        }
    }

    fn char(&mut self) -> Option<char> {
        self.chars.next().inspect(|c| self.line += usize::from(*c == '\n'))
    }

    /// The end of the line closes a quote too.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.char().filter(|c| ![quote, '\n', '\r'].contains(c)) {
            text.extend(if c == '\\' { self.escaped() } else { Some(c) });
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.char()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            // An octal number up to 377.
            first @ '0'..='7' => {
                let more = std::iter::from_fn(|| self.chars.next_if(|c| c.is_digit(8)));
                let digits = std::iter::once(first).chain(more.take(if first <= '3' { 2 } else { 1 }));
                char::from_u32(digits.filter_map(|c| c.to_digit(8)).fold(0, |number, digit| number * 8 + digit))?
            }
            other => other,
        })
    }
}

impl Syntax {
    fn is_of_word(self, c: char) -> bool {
        let is_common = c.is_ascii_alphabetic() || is_of_number(c) || c >= '\u{a0}' || "$_".contains(c);
        match self {
            Syntax::File => is_common || c == '*',
            Syntax::Property => is_common,
            Syntax::Lenient => c > ' ' && !"=;{}\"'".contains(c),
        }
    }
}

fn is_of_number(c: char) -> bool {
    c.is_ascii_digit() || c == '.' || c == '-'
}

#[cfg(test)]
impl JaasFile {
    /// The file of a JVM without options.
    pub(crate) fn example() -> JaasFile {
        JaasFile { path: "/etc/jaas.conf".into(), properties: BTreeMap::new(), has_more: false }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn login(user: &str, password: &str) -> Option<Login> {
        Some((user.to_owned(), password.to_owned()))
    }

    #[test]
    fn a_login_is_also_taken_from_a_text_that_java_refuses() {
        assert_eq!(property_login("a.B required username=me, password=12/34"), login("me,", "12/34"));
        let file = "Client { a.B required; } KafkaServer { a.B required; c.D required username='x' password=1 }";
        assert_eq!(JaasFile::example().login(file, &["KafkaServer"], "PLAIN"), login("x", "1"));
        assert_eq!(JaasFile::example().login(file, &["Client"], "PLAIN"), None);
    }

    #[test]
    fn of_several_logins_that_of_the_mechanism_is_taken() {
        let file = "A { a.ScramLoginModule required username=s password=t; a.PlainLoginModule required username=p password=q; };";
        let of = |mechanism| JaasFile::example().login(file, &["A"], mechanism);
        assert_eq!([of("PLAIN"), of("SCRAM-SHA-512")], [login("p", "q"), login("s", "t")]);
    }

    #[test]
    fn an_error_has_the_line_but_no_text_of_the_file() {
        let error = JaasFile::example().sections("/* a\n */ A {\n a.B required\n password=1QZ; };").err();
        assert_eq!(error.as_deref(), Some("expected a value in double quotes in line 4"));
    }

    #[test]
    fn a_property_that_only_the_jvm_may_know_is_no_error() {
        let file = JaasFile::example();
        assert_eq!((file.expanded("${user.home}/a").as_deref(), file.expanded("${a}")), (Some("${user.home}/a"), None));
        assert!(JaasFile { has_more: true, ..file }.expanded("${a}").is_some());
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "[a-z0-9$%ü\"'\\\\ ={};/*\n]{0,60}") {
            let file = JaasFile::example();
            let _ = (property_login(&text), file.login(&text, &["a"], "PLAIN"), file.expanded(&text), decoded(&text));
        }
    }
}
