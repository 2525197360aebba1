//! Which values are known to be harmless, by their name or by their form. `secret` hides all others, because no list
//! has every name that a plugin or an agent gives to its token.

use std::net::IpAddr;

/// The last words of names whose values describe the cluster: those of Kafka, ZooKeeper and the JVM, which plugins
/// imitate.
const ENDINGS: &str = "acks address algorithm assignors broker.id bucket bytes ciphersuites class classes client.auth \
    client.id clientauth clientcnxnsocket clientportaddress cluster.id codec configuration configurationfile \
    customer.id datadir datalogdir dir directory dirs enable enabled enabledprotocols encoding factor factory fetchers \
    file group.id host hostname hours implementation isr level listener listeners location logger map mechanism \
    mechanisms messages minutes mode ms name names node.id overrides partitions path peertype policy port principal \
    protocol protocols provider providers rack realm region replicas reporters roles rules second \
    secureclientportaddress servers size suites threads timezone tmpdir topic type username users version voters \
    whitelist zookeeper.connect";
/// Variables of the C library, the JVM and Kerberos. A name that ends with `_` is a prefix.
const VARIABLES: &str = "PATH HOME LANG LANGUAGE LC_ TZ TMPDIR JAVA_HOME LD_LIBRARY_PATH LD_PRELOAD MALLOC_ GLIBC_TUNABLES \
    KRB5_CONFIG KRB5_KTNAME KRB5CCNAME";
/// The first parts of the names of Java classes.
const PACKAGES: [&str; 7] = ["com", "io", "java", "kafka", "net", "org", "sun"];
/// A longer number may be a key.
const MOST_DIGITS: usize = 12;

/// Whether the value of a variable with this name is harmless.
pub(super) fn is_variable(name: &str) -> bool {
    VARIABLES.split_whitespace().any(|known| name == known || known.ends_with('_') && name.starts_with(known))
}

/// Whether the value of a property or a JVM option is harmless.
pub(super) fn is_setting(name: &str, value: &str) -> bool {
    // A rendered file has backslashes before some characters.
    let value = value.replace('\\', "");
    let mut items = value.split([',', ';', ' ']);
    // The path and the query of a URL may be the secret, as in a webhook.
    let has_long_url = items.clone().any(|item| item.contains("://") && !is_server(item) && !item.starts_with("file:"));
    is_name(name) && !has_long_url || items.all(is_item)
}

fn is_name(name: &str) -> bool {
    // The JVM's own options; only `-XX:OnError` and `-XX:OnOutOfMemoryError` take a command.
    if ["-X", "--add-", "--enable-", "--illegal-", "--sun-"].iter().any(|prefix| name.starts_with(prefix)) {
        return !name.starts_with("-XX:On");
    }
    let name =
        name.trim().trim_start_matches("-D").trim_start_matches('-').to_ascii_lowercase().replace(['_', '-'], ".");
    let ends_with = |ending: &str| name.strip_suffix(ending).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    ENDINGS.split_whitespace().any(ends_with) || name.strip_prefix("server.").is_some_and(is_number)
}

/// One item of a list: `7071:/etc/jmx.yml`, or `port=8778` among the arguments of an agent.
fn is_item(item: &str) -> bool {
    let is_plain = |text: &str| {
        ["", "true", "false", "*", "file", "localhost", "kill", "%p"].contains(&text.to_ascii_lowercase().as_str())
            || text.parse::<IpAddr>().is_ok()
            || is_number(text)
            || is_path(text)
            || is_class(text)
    };
    match item.split_once('=') {
        // `=` also pads base64.
        Some((name, value)) => !value.is_empty() && !value.contains('=') && (is_name(name) || is_item(value)),
        None => is_server(item) || item.split(':').all(is_plain),
    }
}

/// With a sign, a fraction or a unit: `-1`, `0.5`, `512m`.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let digits = digits.strip_suffix(|c: char| "kmgsKMG".contains(c)).unwrap_or(digits);
    (1..=MOST_DIGITS).contains(&digits.len()) && digits.chars().all(|c| c.is_ascii_digit() || c == '.')
}

/// A key in base64 may begin with a slash too, but hardly with a word in lower case.
fn is_path(text: &str) -> bool {
    let top = text.strip_prefix('/').and_then(|rest| rest.trim_start_matches('/').split('/').next());
    top.is_some_and(|top| top.len() <= MOST_DIGITS && !top.contains(char::is_uppercase))
        && text.chars().all(|c| c.is_alphanumeric() || "/._-*{}%".contains(c))
}

fn is_class(text: &str) -> bool {
    text.split_once('.').is_some_and(|(first, _)| PACKAGES.contains(&first))
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._$".contains(c))
}

/// `scheme://host:port` without anything after it.
fn is_server(text: &str) -> bool {
    let server = text.split_once("://").map(|(_, rest)| rest.trim_end_matches('/'));
    server.is_some_and(|server| server.chars().all(|c| c.is_alphanumeric() || ".-_:[]{}%".contains(c)))
}
