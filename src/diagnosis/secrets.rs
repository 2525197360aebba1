//! The findings of `kafka-node check` about files with secrets: whether they can be read, and by whom. And those about
//! logins and passwords.
//!
//! Effects: reads the modes of files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::checks::surroundings::closed_to;
use crate::checks::{Finding, Weight};
use crate::cluster::preconditions::logins::{self, Keytab};
use crate::config::Config;
use crate::machine::host::as_root;
use crate::model::Role;
use crate::security::bundle::{FILES, REMEDY, lacks};
use crate::security::file::is_missing;
use crate::security::jaas::JaasFile;
use crate::security::providers::provided;

const UNREADABLE: &str = "secret-unreadable";
/// systemd provides the files below this directory only while the unit runs.
const CREDENTIALS: &str = "/run/credentials/";
const CREATE_REMEDY: &str = "create or correct the file, and let the user of the service read it; if the service may read it but your user may not, run this check with sudo";

/// Checks every file with a secret that the configuration names. `user` is the user that runs the service.
pub(super) fn findings(config: &Config, user: &str) -> Vec<Finding> {
    let (mut found, mut files) = (Vec::new(), BTreeSet::new());
    let of_bundle = config.security.enabled.then(|| unreadable_bundle(&config.security.bundle, user)).flatten();
    for file in
        config.secrets.files.iter().filter(|it| of_bundle.is_none() || !it.path.starts_with(&config.security.bundle))
    {
        match (&file.problem, file.is_credential) {
            (Some(problem), false) => {
                found.push(Finding::new(Weight::Refuse, UNREADABLE, problem.clone(), CREATE_REMEDY))
            }
            (Some(problem), true) => {
                let remedy = "check that a drop-in of kafka-node.service has LoadCredential= for this file; systemd provides a credential only while the unit runs";
                found.push(Finding::new(Weight::Warn, UNREADABLE, problem.clone(), remedy));
            }
            (None, false) => drop(files.insert(file.path.clone())),
            // systemd sets the mode.
            (None, true) => {}
        }
    }
    for (file, problem) in provided(config).files {
        let is_credential = file.starts_with(CREDENTIALS);
        if let (true, Some(problem)) = (files.insert(file), problem) {
            found.push(Finding::new(
                // Only root is sure to read whatever the service can read.
                if as_root() && !is_credential { Weight::Refuse } else { Weight::Warn },
                UNREADABLE,
                format!("a config provider cannot read {problem}"),
                CREATE_REMEDY,
            ));
        }
    }
    found.extend(config.guessable_secrets().into_iter().map(|(key, place)| {
        let text =
            format!("{place}: a password in {key} is an ordinary word of the log, so hiding it there reveals it");
        Finding::new(Weight::Warn, "secret-guessable", text, "choose a random password")
    }));
    found.extend(logins::problems(config).into_iter().map(|problem| {
        let weight = if problem.stops_start { Weight::Refuse } else { Weight::Warn };
        let remedy =
            "correct it; put each value in double quotes, and end each login module and each section with a semicolon";
        Finding::new(weight, "login-invalid", problem.text, remedy)
    }));
    let node = config.this_node();
    let mut needed = files.clone();
    let jaas_file = JaasFile::of(config, Role::Kafka).map(|file| file.path);
    needed.extend(jaas_file.clone());
    let key_stores = node
        .properties
        .iter()
        .chain(&node.member_properties)
        .filter(|it| it.key.to_ascii_lowercase().ends_with("keystore.location"));
    let key_stores: Vec<PathBuf> = key_stores.map(|it| PathBuf::from(it.unless_secret().trim())).collect();
    if node.listeners.iter().any(|it| it.protocol.ends_with("SSL")) {
        needed.extend(key_stores.clone());
    }
    files.extend(key_stores);
    for keytab in logins::keytabs(config) {
        match unreadable_keytab(&keytab, user) {
            Some(finding) => found.push(finding),
            None => drop(files.insert(keytab.path)),
        }
    }
    files.extend(jaas_file.into_iter().chain(config.kafka.client.properties_file.clone()));
    found.extend(files.iter().filter_map(|file| {
        let metadata = fs::metadata(file).ok()?;
        let finding = judge(file, metadata.mode() & 0o777, (metadata.uid(), metadata.gid()), user)?;
        // With the group's permission, an ACL may let the service read the file.
        let fails = finding.code == UNREADABLE && metadata.mode() & 0o040 == 0 && needed.contains(file);
        Some(if fails { Finding { weight: Weight::Refuse, ..finding } } else { finding })
    }));
    of_bundle.into_iter().chain(found).collect()
}

fn unreadable_bundle(bundle: &Path, user: &str) -> Option<Finding> {
    let (problem, remedy) = lacks(bundle).map(|it| (it, REMEDY)).or_else(|| {
        let obstacle = FILES.iter().find_map(|name| closed_to(user, &bundle.join(name)))?;
        Some((format!("is closed to the user {user} by the mode of {}", obstacle.display()), "run kafka-node setup"))
    })?;
    Some(Finding::new(Weight::Refuse, UNREADABLE, format!("the bundle {} {problem}", bundle.display()), remedy))
}

fn unreadable_keytab(Keytab { path, is_needed }: &Keytab, user: &str) -> Option<Finding> {
    let file = path.display();
    let (text, remedy) = if is_missing(path) {
        (format!("the keytab {file} does not exist"), "create the file, or correct keyTab in the login".to_owned())
    } else {
        let obstacle = closed_to(user, path)?;
        let obstacle = obstacle.display();
        let text = format!(
            "the service runs as {user}, but the mode of {obstacle} does not let that user read the keytab {file}"
        );
        (text, format!("chgrp {user} {obstacle} && chmod g+rX {obstacle}"))
    };
    Some(Finding::new(if *is_needed { Weight::Refuse } else { Weight::Warn }, "keytab-unreadable", text, remedy))
}

fn judge(file: &Path, mode: u32, (owner, group): (u32, u32), user: &str) -> Option<Finding> {
    let file = file.display();
    let (code, text) = if mode & 0o026 != 0 {
        ("secret-mode", format!("{file} contains a secret, but its mode {mode:03o} lets other users read or change it"))
    } else if user != "root" && owner == 0 && (group == 0 || mode & 0o040 == 0) {
        (UNREADABLE, format!("only root can read {file}, but the service runs as {user}"))
    } else {
        return None;
    };
    Some(Finding::new(Weight::Warn, code, text, format!("chown {user}: {file} && chmod 600 {file}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_for_the_service_and_its_group_only() {
        let code = |mode, owners| judge(Path::new("/a"), mode, owners, "kafka").map(|finding| finding.code);
        assert_eq!([code(0o600, (7, 7)), code(0o640, (0, 7))], [None; 2]);
        assert_eq!([code(0o644, (7, 7)), code(0o660, (0, 7))], [Some("secret-mode"); 2]);
        assert_eq!([code(0o600, (0, 7)), code(0o640, (0, 0))], [Some(UNREADABLE); 2]);
    }

    #[test]
    fn a_missing_keytab_is_refused_only_if_the_login_needs_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let jaas = dir.path().join("jaas.conf");
        let judged = |section: &str, options: &str| {
            let module = format!("com.sun.security.auth.module.Krb5LoginModule required {options};");
            let other = if section == "KafkaServer" { "Other" } else { "KafkaServer" };
            fs::write(&jaas, format!("{other} {{ a.B required; }}; {section} {{ {module} }};")).expect("written");
            let login = match section {
                "" => {
                    format!("[kafka.properties]\n'listener.name.sasl_plaintext.gssapi.sasl.jaas.config' = '{module}'")
                }
                _ => format!(
                    "kafka.jvm_options = ['-Djava.security.auth.login.config={}']\n[kafka.properties]",
                    jaas.display()
                ),
            };
            let text = format!(
                "{login}\nlisteners = 'PLAINTEXT://:9092,SASL_PLAINTEXT://:9094'\n[[node]]\nname = 'a'\nid = 1\n"
            );
            let config = crate::config::read(&[("a.toml".to_owned(), text)], Some("a"), &[]).expect("valid");
            let found = findings(&config, "root").into_iter().find(|finding| finding.code == "keytab-unreadable");
            let weight = found.inspect(|it| assert!(it.text.contains("/missing.keytab"), "{it}")).map(|it| it.weight);
            assert_eq!(logins::check_logins(&config).is_err(), weight == Some(Weight::Refuse));
            weight
        };
        let missing = "useKeyTab=true keyTab=\"/missing.keytab\"";
        assert_eq!([judged("", missing), judged("KafkaServer", missing)], [Some(Weight::Refuse); 2]);
        assert_eq!(judged("Client", missing), Some(Weight::Warn));
        for more in ["useTicketCache=true", "isInitiator=false"] {
            assert_eq!(judged("", &format!("{missing} {more}")), Some(Weight::Warn), "{more}");
        }
        assert_eq!(judged("", "useKeyTab=true keyTab=\"/run/credentials/missing.keytab\""), Some(Weight::Warn));
        assert_eq!([judged("KafkaClient", missing), judged("", "keyTab=\"/missing.keytab\"")], [None; 2]);
        assert_eq!(judged("", &format!("useKeyTab=true keyTab=\"{}\"", jaas.display())), None);
    }
}
