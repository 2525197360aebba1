//! The login for the listener that kafka-node adds for itself (`config::loopback`). The plan has a placeholder, which
//! `jvm::files` replaces with a new login at each start of the broker.
//!
//! The login exists only in the broker's rendered properties. Commands and later supervisors read it there, so it
//! always fits the running broker.

use crate::config::{LOGIN_KEY, PLANNED_LOGIN, PLANNED_USER};

/// Whether a rendered file needs a login.
pub fn is_needed(rendered: &str) -> bool {
    rendered.contains(PLANNED_LOGIN)
}

/// The rendered file with a login made of `random`. The name is random too: the user is a super user on every listener,
/// so no user of Kerberos or OAuth may have the same name.
pub fn with_login(rendered: &str, random: &[u8; 32]) -> String {
    let digits: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
    let (name, password) = digits.split_at(16);
    let user = format!("kafka-node-{name}");
    let login = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" password=\"{password}\" user_{user}=\"{password}\";"
    );
    rendered.replace(PLANNED_LOGIN, &login).replace(PLANNED_USER, &user)
}

/// Undoes [`with_login`] in the properties of a running broker, because another login is no change of the
/// configuration.
pub(super) fn as_planned(present: &mut [(String, String)]) {
    let Some((_, login)) = present.iter_mut().find(|(key, _)| key == LOGIN_KEY) else { return };
    let Some(user) = login.split('"').nth(1).filter(|user| user.starts_with("kafka-node-")).map(str::to_owned) else {
        return;
    };
    *login = PLANNED_LOGIN.to_owned();
    for (_, value) in present {
        *value = value.replace(&user, PLANNED_USER);
    }
}
