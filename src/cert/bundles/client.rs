//! The files of an application in `_clients`: its password, and ready settings for Java, librdkafka and kcat.
//!
//! Absent on purpose: the user and its ACLs, which are in Kafka.
//!
//! Effects: through `cert::bundles`, reads and writes the files of the directory.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::plan::properties::escape_value;
use crate::security::file::{is_missing, read_file};
use crate::security::jaas::scram_login;
use crate::security::pem;

use super::secrets::{PUBLIC_PASSWORD, login_properties};
use super::{CA, CLIENTS, Directory, Result, TRUST_STORE, about, issue, make_directory};

const MECHANISM: &str = "SCRAM-SHA-512";
const PASSWORD: &str = "sasl.password";

/// Before Kafka 3.0, Java waits only for the leader by default.
const JAVA_ACKS: &str = "acks=all\n";
/// Java's default buffers allow 64 or 128 kB for each round trip. librdkafka already lets Linux choose the size.
const JAVA_BUFFERS: &str = "send.buffer.bytes=-1\nreceive.buffer.bytes=-1\n";
/// A connection gets twice the time after a failure, because its login needs about six round trips.
const JAVA_PRODUCER: &str = "request.timeout.ms=3500\nsocket.connection.setup.timeout.ms=1200\n";
const LIBRDKAFKA_PRODUCER: [(&str, &str); 6] = [
    ("socket.timeout.ms", "4000"),
    ("request.timeout.ms", "3500"),
    ("socket.connection.setup.timeout.ms", "4000"),
    ("topic.metadata.refresh.interval.ms", "1000"),
    // The default. It would otherwise fall to three of those intervals.
    ("metadata.max.age.ms", "900000"),
    ("enable.idempotence", "true"),
];

/// How soon an application gives up a broker that does not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timeouts {
    OfLibrary,
    /// A consumer would repeat a slow fetch for ever with these, and an admin client a slow change.
    ForProducer,
}

pub(crate) struct ClientFiles {
    /// Properties with the CA inside.
    pub java: PathBuf,
    /// A JSON object with the CA inside. librdkafka has no file format, but each of its bindings takes a map.
    pub librdkafka: PathBuf,
    /// It names the file of the CA, because kcat reads no value of several lines.
    pub kcat: PathBuf,
    /// The password, for `kafka-configs.sh --add-config-file`.
    pub scram: PathBuf,
}

impl Directory<'_> {
    pub fn client_files(&self, user: &str) -> ClientFiles {
        let file = |kind: &str| self.path.join(CLIENTS).join(format!("{user}.{kind}"));
        ClientFiles { java: file("properties"), librdkafka: file("json"), kcat: file("kcat"), scram: file("scram") }
    }

    /// The first file of `user` that exists, and its text. It may be a copy of the application's own.
    fn client_file(&self, user: &str) -> Result<Option<(PathBuf, String)>> {
        let ClientFiles { java, librdkafka, kcat, .. } = self.client_files(user);
        let Some(file) = [java, librdkafka, kcat].into_iter().find(|it| !is_missing(it)) else { return Ok(None) };
        let text = String::from_utf8_lossy(&read_file(&file)?).into_owned();
        Ok(Some((file, text)))
    }

    /// The password that an earlier command has written for `user`.
    pub fn client_password(&self, user: &str) -> Result<Option<String>> {
        let Some((file, text)) = self.client_file(user)? else { return Ok(None) };
        let ClientFiles { java, librdkafka, .. } = self.client_files(user);
        let password = if file == java {
            let rest = text.split_once(&format!("username=\"{user}\" password=\"")).map(|(_, rest)| rest);
            rest.and_then(|rest| rest.split_once('"')).map(|(password, _)| password.to_owned())
        } else if file == librdkafka {
            let settings = serde_json::from_str::<serde_json::Value>(&text).unwrap_or_default();
            settings[PASSWORD].as_str().map(str::to_owned)
        } else {
            text.lines().find_map(|line| line.strip_prefix(PASSWORD)?.strip_prefix('=')).map(str::to_owned)
        };
        match password {
            Some(password) if !password.is_empty() && password.chars().all(|it| it.is_ascii_alphanumeric()) => {
                Ok(Some(password))
            }
            Some(_) | None => {
                Err(about(&file, "it has no password of kafka-node cert; restore it, or add --new-password"))
            }
        }
    }

    /// The timeouts that an earlier command has written for `user`.
    pub fn client_timeouts(&self, user: &str) -> Timeouts {
        let (_, text) = self.client_file(user).ok().flatten().unwrap_or_default();
        let [(of_librdkafka, _), ..] = LIBRDKAFKA_PRODUCER;
        let is_producer = text.contains(JAVA_PRODUCER) || text.contains(of_librdkafka);
        if is_producer { Timeouts::ForProducer } else { Timeouts::OfLibrary }
    }

    /// Fails unless this directory has a usable CA.
    pub fn require_authority(&self) -> Result<()> {
        self.open().map(drop)
    }

    /// Writes the files of `user`, with the `kept` password or else a new one. Returns the password.
    pub fn write_client(
        &mut self,
        user: &str,
        kept: Option<String>,
        servers: &str,
        timeouts: Timeouts,
    ) -> Result<String> {
        let (authority, files) = (self.open()?, self.client_files(user));
        let password = kept.map_or_else(issue::password, Ok)?;
        let ca = String::from_utf8_lossy(&pem::of_certificates(&authority.trusted)).into_owned();
        let (java_timeouts, librdkafka_timeouts) = match timeouts {
            Timeouts::OfLibrary => ("", &[][..]),
            Timeouts::ForProducer => (JAVA_PRODUCER, &LIBRDKAFKA_PRODUCER[..]),
        };
        let java = format!(
            "bootstrap.servers={servers}\n{JAVA_ACKS}{JAVA_BUFFERS}{java_timeouts}{}\
             # Clients before Kafka 2.7 read no PEM. Give them {TRUST_STORE}, and replace the two lines below by\n\
             # ssl.truststore.type=PKCS12, ssl.truststore.location=FILE and ssl.truststore.password={PUBLIC_PASSWORD}.\n\
             ssl.truststore.type=PEM\nssl.truststore.certificates={}\n",
            login_properties(MECHANISM, &scram_login(user, &password)),
            escape_value(&ca)
        );
        let mut settings = BTreeMap::from([
            ("bootstrap.servers", servers),
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", MECHANISM),
            ("sasl.username", user),
            (PASSWORD, &password),
            // Before 2.0, librdkafka checks no host name by default.
            ("ssl.endpoint.identification.algorithm", "https"),
        ]);
        settings.extend(librdkafka_timeouts.iter().copied());
        let lines = String::from_iter(settings.iter().map(|(key, value)| format!("{key}={value}\n")));
        let kcat = format!("{lines}ssl.ca.location={}\n", self.path.join(CA).display());
        settings.insert("ssl.ca.pem", &ca);
        let librdkafka = format!("{:#}\n", serde_json::json!(settings));

        make_directory(&self.path.join(CLIENTS)).map_err(|error| about(self.path, error))?;
        // The first file has the password from which a repeated command completes the others.
        self.set(&files.java, &java)?;
        self.set(&files.librdkafka, &librdkafka)?;
        self.set(&files.kcat, &kcat)?;
        self.set(&files.scram, &format!("{MECHANISM}=password={password}\n"))?;
        Ok(password)
    }
}
