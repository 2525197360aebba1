//! The narrow rule for passwords that 0.1.0 and 0.2.0 have: `fingerprint` leaves them out, and `properties` fills no
//! placeholder into them.
//!
//! This rule must never change: nodes of different versions would report different configurations, and `{name}` would
//! stay in a value in which it was replaced before. What may be printed is decided by `secret`, which is stricter.

use super::secret::{HIDDEN, split_pair};

/// If a key contains one of these words, its value is a password.
pub(super) const WORDS: [&str; 14] = [
    "password",
    "passwd",
    "passphrase",
    "jaas",
    "secret",
    "credential",
    "master.key",
    "keystore.key",
    "private.key",
    "privatekey",
    "api.key",
    "apikey",
    // For ZooKeeper's -Dzookeeper.DigestAuthenticationProvider.superDigest=super:..
    "superdigest",
    "access.key",
];

pub(super) fn names_password(key: &str) -> bool {
    word_end(key).is_some()
}

/// Whether a value contains a password although its key does not say so: `a password=x`, `{"secret": "x"}`, or a URL
/// with a password. A path that only contains such a word is not a password.
pub(super) fn contains_password(value: &str) -> bool {
    word_end(value).is_some_and(|end| value.get(end..).unwrap_or("").contains(['=', ':']))
        || url_users(value).any(|user| user.contains(':'))
}

/// Hides the value of `key=value` if it is a password.
pub(super) fn without_password(text: &str) -> String {
    match split_pair(text) {
        Some((key, value)) if names_password(key) || contains_password(value) => format!("{key}={HIDDEN}"),
        None if contains_password(text) => HIDDEN.to_owned(),
        Some(_) | None => text.to_owned(),
    }
}

/// The text before the `@` of each `scheme://user:password@host` in the value.
pub(super) fn url_users(value: &str) -> impl Iterator<Item = &str> {
    value.split("://").skip(1).filter_map(|rest| Some(rest.split(['/', ',', ' ']).next()?.rsplit_once('@')?.0))
}

/// The position after the first of the [`WORDS`].
pub(super) fn word_end(text: &str) -> Option<usize> {
    let lower = text.to_ascii_lowercase();
    WORDS.iter().filter_map(|word| lower.find(word).map(|at| at + word.len())).min()
}
