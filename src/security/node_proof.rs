//! Proves that a message between two supervisors comes from a node of this cluster, while no JVM is there to log in to.
//! `client::connection::exchange` asks, and `start_guard::stand_in` replies.
//!
//! The proof is an HMAC with the password of the nodes' user. Unlike a certificate, that does not expire, and no client
//! has it. While the passwords change, neighbouring nodes have one in common (`config::node_logins`), so a message has
//! a tag for each. A tag also covers:
//! - a random number of each side, so a recorded message is useless;
//! - the node and role that were asked, so one node's reply is not that of another;
//! - the direction, so a request is no reply.
//!
//! Absent on purpose: encryption. The messages have no secrets.
//!
//! Effects: through `file`, reads the logins.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac::{self, HMAC_SHA256, Key};
use ring::rand::{SystemRandom, generate};

use crate::config::Config;
use crate::config::node_logins::Logins;
use crate::config::security::{KAFKA_LOGIN, SecurityPhase};
use crate::machine::chosen_logins;
use crate::model::{NodeName, Role};

use super::file::read_file;
use super::jaas::property_login;

/// Keeps these tags apart from any other use of the passwords.
const PURPOSE: &[u8] = b"kafka-node stand-in 1";

/// A node has at most five secrets, while its passwords change.
const MOST_TAGS: usize = 8;

pub(crate) type Nonce = [u8; 32];

pub(crate) fn nonce() -> Option<Nonce> {
    Some(generate(&SystemRandom::new()).ok()?.expose())
}

/// The passwords of the nodes' users. Has no `Debug`, because it contains secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct NodePasswords(BTreeSet<String>);

impl NodePasswords {
    /// Blocks.
    pub(crate) fn of(config: &Config) -> NodePasswords {
        NodePasswords::in_files(&NodePasswords::files(config))
    }

    /// The logins that are in effect, and those of the bundle. A node has them before it demands proofs itself, because
    /// another one may be a phase ahead.
    pub(super) fn files(config: &Config) -> Vec<PathBuf> {
        if !config.security.enabled && config.security.phase == SecurityPhase::Open {
            return Vec::new();
        }
        vec![config.security.bundle.join(KAFKA_LOGIN), chosen_logins::file(config)]
    }

    /// Blocks.
    pub(super) fn in_files(files: &[PathBuf]) -> NodePasswords {
        let text = |file: &Path| String::from_utf8(read_file(file).ok()?).ok();
        NodePasswords::in_logins(files.iter().filter_map(|file| text(file)))
    }

    /// `texts` are contents of `kafka.login`.
    pub(crate) fn in_logins(texts: impl IntoIterator<Item = String>) -> NodePasswords {
        let mut passwords = BTreeSet::new();
        for text in texts {
            match Logins::parse(&text) {
                Some(mut logins) => {
                    passwords.extend(logins.node_users().iter().filter_map(|user| logins.accepted.remove(user)));
                }
                // The other users in an operator's own file may be clients.
                None => passwords.extend(property_login(&text).map(|(_, password)| password)),
            }
        }
        passwords.remove("");
        NodePasswords(passwords)
    }

    /// These, and a secret that is as good as a password.
    pub(super) fn with(mut self, secret: Option<String>) -> NodePasswords {
        self.0.extend(secret);
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One tag of `parts` for each password.
    pub(super) fn tags(&self, parts: &[&[u8]]) -> Vec<u8> {
        let covered = joined(parts);
        self.keys().take(MOST_TAGS).flat_map(|key| hmac::sign(&key, &covered).as_ref().to_vec()).collect()
    }

    /// Whether one of the `tags` is right.
    pub(super) fn fit(&self, parts: &[&[u8]], tags: &[u8]) -> bool {
        let covered = joined(parts);
        let each = || tags.chunks(SHA256_OUTPUT_LEN).take(MOST_TAGS);
        self.keys().any(|key| each().any(|tag| hmac::verify(&key, &covered, tag).is_ok()))
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        self.0.iter().map(|password| Key::new(HMAC_SHA256, password.as_bytes()))
    }

    /// For talks with the supervisor that listens in place of `role` on `node`. `None` without a password.
    pub(crate) fn seal(&self, node: &NodeName, role: Role) -> Option<Seal> {
        (!self.0.is_empty()).then(|| Seal { passwords: self.clone(), asked: format!("{role} on {node}") })
    }
}

/// Each part follows its length, so that no two lists of parts give the same bytes.
fn joined(parts: &[&[u8]]) -> Vec<u8> {
    parts.iter().flat_map(|part| [&(part.len() as u64).to_be_bytes()[..], part].concat()).collect()
}

/// What both sides know before they talk.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Seal {
    passwords: NodePasswords,
    asked: String,
}

/// One request and its reply.
pub(crate) struct Talk<'a> {
    pub seal: &'a Seal,
    pub of_asker: Nonce,
    pub of_stand_in: Nonce,
}

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    Request,
    Reply,
}

impl Talk<'_> {
    /// The number of tags in one byte, the tags, and `message`.
    pub(crate) fn sign(&self, direction: Direction, message: &[u8]) -> Vec<u8> {
        let tags = self.seal.passwords.tags(&self.covered(direction, message));
        [&[(tags.len() / SHA256_OUTPUT_LEN) as u8], tags.as_slice(), message].concat()
    }

    /// The message in `signed`, if one of its tags is right.
    pub(crate) fn verify<'a>(&self, direction: Direction, signed: &'a [u8]) -> Option<&'a [u8]> {
        let (count, rest) = signed.split_first()?;
        let (tags, message) = rest.split_at_checked(usize::from(*count) * SHA256_OUTPUT_LEN)?;
        self.seal.passwords.fit(&self.covered(direction, message), tags).then_some(message)
    }

    fn covered<'a>(&'a self, direction: Direction, message: &'a [u8]) -> [&'a [u8]; 6] {
        let direction: &[u8] = match direction {
            Direction::Request => b"request",
            Direction::Reply => b"reply",
        };
        [PURPOSE, direction, self.seal.asked.as_bytes(), &self.of_asker, &self.of_stand_in, message]
    }
}

#[cfg(test)]
mod tests {
    use super::Direction::{Reply, Request};
    use super::*;
    use crate::config::node_logins::LoginStep::{Accepted, Former, Only, Used};
    use crate::config::node_logins::PLAIN_MODULE;

    fn seal(login: &str, node: &str, role: Role) -> Seal {
        let config = "[[node]]\nname = 'n1'\nid = 1\n[[node]]\nname = 'n2'\nid = 2\n";
        let config = crate::config::read(&[("f".to_owned(), config)], Some(node), &[]).expect("valid");
        NodePasswords::in_logins([login.to_owned()]).seal(&config.this_node().name, role).expect("a password")
    }

    fn talk(seal: &Seal) -> Talk<'_> {
        Talk { seal, of_asker: [1; 32], of_stand_in: [2; 32] }
    }

    fn proves(signer: &str, verifier: &str) -> bool {
        let [signer, verifier] = [signer, verifier].map(|login| seal(login, "n1", Role::Controller));
        talk(&verifier).verify(Reply, &talk(&signer).sign(Reply, b"new")).is_some()
    }

    #[test]
    fn a_proof_holds_only_for_its_talk_node_role_direction_and_text() {
        let login = Logins::new("kafka-node", "secret", "admin").to_string();
        let own = seal(&login, "n1", Role::Controller);
        let signed = talk(&own).sign(Reply, b"new");
        assert_eq!(talk(&own).verify(Reply, &signed), Some(&b"new"[..]));

        let (other_node, other_role) = (seal(&login, "n2", Role::Controller), seal(&login, "n1", Role::ZooKeeper));
        let later = [Talk { of_asker: [3; 32], ..talk(&own) }, Talk { of_stand_in: [3; 32], ..talk(&own) }];
        for other in later.into_iter().chain([talk(&other_node), talk(&other_role)]) {
            assert_eq!(other.verify(Reply, &signed), None);
        }
        assert_eq!(talk(&own).verify(Request, &signed), None);
        for at in 0..signed.len() {
            let mut changed = signed.clone();
            changed[at] ^= 1;
            assert_eq!([&changed[..], &signed[..at]].map(|it| talk(&own).verify(Reply, it)), [None, None], "{at}");
        }
    }

    #[test]
    fn neighbouring_steps_of_new_passwords_prove_each_other_and_the_former_one_ends() {
        let (former, next) = (Logins::new("kafka-node", "one", "a"), Logins::new("kafka-node-2", "two", "a"));
        let at = |step| former.at(step, &next).to_string();
        for (one, other) in [(Former, Accepted), (Accepted, Used), (Used, Only)] {
            assert!(proves(&at(one), &at(other)) && proves(&at(other), &at(one)), "{one:?}");
        }
        assert!(!proves(&at(Former), &at(Only)), "both have the administrator's password, which is no proof");
    }

    #[test]
    fn of_an_operators_own_logins_only_that_of_the_node_counts() {
        let own = |password: &str| {
            format!("{PLAIN_MODULE} username=\"broker\" password=\"{password}\" user_broker=\"b\" user_app=\"a\";")
        };
        assert!(proves(&own("b"), &own("b")) && !proves(&own("a"), &own("b")));
    }
}
