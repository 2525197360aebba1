//! Mutates valid stores, JAAS texts and SASL messages. No input may cause a panic, or need much memory or CPU time.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio_rustls::rustls::pki_types::UnixTime;

use crate::client::connection::dial::Link;
use crate::client::connection::sasl;
use crate::mutation_tests::check;

use super::access::LoginSettings;
use super::chain::{Issuers, Trust};
use super::{jaas, keystore, tls};

/// A name, its share of 1000 inputs (slow parsers get fewer), a valid input, and whether the parser accepts an input.
type Target = (&'static str, u64, &'static [u8], fn(&[u8]) -> bool);

const TARGETS: [Target; 11] = [
    ("JKS", 250, include_bytes!("../../tests/stores/own.jks"), store),
    ("PEM", 80, include_bytes!("../../tests/stores/own.pem"), store),
    ("certificate", 3, include_bytes!("../../tests/stores/own.jks"), certificate),
    ("PKCS12", 10, include_bytes!("../../tests/stores/aes.p12"), store),
    ("PKCS12 without MAC", 15, include_bytes!("../../tests/stores/no-mac.p12"), store),
    ("PKCS12 with RC2", 5, include_bytes!("../../tests/stores/legacy.p12"), store),
    ("JAAS file", 100, b"/* a */ C { a.B required u=\"\\\"\"; }; // b\n", |it| {
        jaas::JaasFile::example().sections(&String::from_utf8_lossy(it)).is_ok()
    }),
    ("JAAS property", 100, b"a.B required u='a' p=\"b\\n\";", |it| {
        jaas::property(&String::from_utf8_lossy(it)).is_ok()
    }),
    ("SaslHandshake", 200, b"\0\0\0\x11\0\0\0\x01\0\x21\0\0\0\x01\0\x05PLAIN", |it| sasl::offered(it, 1).is_ok()),
    ("SaslAuthenticate", 217, b"\0\0\0\x18\0\0\0\x01\0\0\0\x02no\0\0\0\x02ab\0\0\0\0\0\0\xea\x60", |it| {
        sasl::answer(it, 1).is_ok()
    }),
    ("SCRAM", 20, b"r=#server,s=c2FsdA==,i=1|v=MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=", scram),
];

fn store(bytes: &[u8]) -> bool {
    // With its password, the hash of a JKS store would reject every mutation before the parser sees it.
    keystore::read(bytes, (bytes.first() != Some(&0xfe)).then_some("changeit"), Some("changeit")).is_ok()
}

fn certificate(bytes: &[u8]) -> bool {
    let seen = keystore::read(bytes, None, Some("changeit")).unwrap_or_default();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(3_000_000_000));
    // The original is the authority, so that a mutated certificate is verified and not just found in the trust store.
    let trusted = keystore::read(include_bytes!("../../tests/stores/own.jks"), None, None).unwrap_or_default().trusted;
    let trust = Trust { certificates: &trusted, issuers: Issuers::Authorities };
    seen.identities.first().is_some_and(|own| tls::problems(own, Some(trust), Some("test"), now).is_empty())
}

/// A whole login. `|` separates the messages of the server, and `#` stands for the client's nonce. Accepted: only the
/// server's signature is wrong.
fn scram(messages: &[u8]) -> bool {
    let (client, mut server) = duplex(64 * 1024);
    let serve = async move {
        let mut messages = messages.split(|byte| *byte == b'|');
        for correlation in 1_i32.. {
            let mut request = vec![0; server.read_u32().await.ok()? as usize];
            server.read_exact(&mut request).await.ok()?;
            let body = if correlation == 1 {
                vec![0; 6]
            } else {
                let nonce = request.rsplit(|byte| *byte == b',').next()?.get(2..)?;
                let message = messages.next()?.split(|byte| *byte == b'#').collect::<Vec<_>>().join(nonce);
                [&[0; 4][..], &(message.len() as u32).to_be_bytes(), &message, &[0; 8]].concat()
            };
            server
                .write_all(&[&(body.len() as u32 + 4).to_be_bytes()[..], &correlation.to_be_bytes(), &body].concat())
                .await
                .ok()?;
        }
        Some(())
    };
    let login = LoginSettings { mechanism: "SCRAM-SHA-256".into(), user: "a".into(), password: "b".into() };
    let log_in = async move {
        sasl::log_in(
            &mut Link { stream: Box::new(client), certificate: tls::ClientCertificate::Absent, renew_at: None },
            &login,
        )
        .await
    };
    let mut both = pin!(async { tokio::join!(log_in, serve).0 });
    for _ in 0..100 {
        if let Poll::Ready(result) = both.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result.expect_err("a server without the password").to_string().contains("cannot prove");
        }
    }
    panic!("the login does not end");
}

#[test]
fn no_mutation_panics_or_needs_much_memory_or_time() {
    for (name, share, valid, accepts) in TARGETS {
        check(name, share, valid, accepts);
    }
}
