//! Mutates valid stores, JAAS texts and SASL messages. No input may cause a panic, or need much memory or CPU time.
//!
//! `KAFKA_NODE_MUTATIONS` is the number of inputs, and `KAFKA_NODE_MUTATION_SEED` chooses them.
//!
//! Effects: reads the environment and the CPU clock; counts the memory of each thread of the unit tests.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::panic::catch_unwind;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use nix::time::ClockId;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio_rustls::rustls::pki_types::UnixTime;

use crate::client::connection::dial::Link;
use crate::client::connection::sasl;
use crate::model::Rng;

use super::access::LoginSettings;
use super::chain::{Issuers, Trust};
use super::{jaas, keystore, tls};

/// For one input, which has at most a few KiB. The time allows the most SCRAM iterations in a debug build.
const MOST_BYTES: isize = 1024 * 1024;
const MOST_TIME: Duration = Duration::from_secs(10);

thread_local! {
    /// The bytes that this thread has allocated, and their maximum.
    static MEMORY: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(bytes: isize) {
    MEMORY.with(|memory| {
        let (now, most) = memory.get();
        memory.set((now.saturating_add(bytes), most.max(now.saturating_add(bytes))));
    });
}

// SAFETY: both functions pass their arguments on to the system's allocator.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        unsafe { System.dealloc(memory, layout) }
    }
}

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
    keystore::read(bytes, Some("changeit").filter(|_| bytes.first() != Some(&0xfe)), Some("changeit")).is_ok()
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

fn below(random: &mut Rng, limit: usize) -> usize {
    random.below(limit as u64) as usize
}

/// Extreme lengths and counts, and separators.
const PIECES: [&[u8]; 10] = [
    b"\x7f\xff\xff\xff",
    b"\xff\xff\xff\xff",
    b"\x84\x0f\xff\xff\xff",
    b"\0",
    b"\x80",
    b"999999999",
    b",",
    b"=",
    b"\\",
    b"\n",
];

fn mutated(valid: &[u8], random: &mut Rng) -> Vec<u8> {
    let mut bytes = valid.to_vec();
    for _ in 0..=below(random, 3) {
        if bytes.is_empty() {
            break;
        }
        let (at, piece) = (below(random, bytes.len()), PIECES[below(random, PIECES.len())]);
        let end = bytes.len().min(at + 1 + below(random, 16));
        match below(random, 10) {
            0 => bytes.truncate(at),
            1 => drop(bytes.drain(at..end)),
            2 => bytes = [&bytes[..end], &bytes[at..]].concat(),
            3 => bytes = [&bytes[..at], piece, &bytes[at..]].concat(),
            4 | 5 => bytes[at..].iter_mut().zip(piece).for_each(|(old, new)| *old = *new),
            6 | 7 => bytes[at] ^= 1 << below(random, 8),
            _ => bytes[at] = below(random, 256) as u8,
        }
    }
    bytes
}

#[test]
fn no_mutation_panics_or_needs_much_memory_or_time() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().expect(name));
    let (all, seed) = (number("KAFKA_NODE_MUTATIONS", 30_000), number("KAFKA_NODE_MUTATION_SEED", 1));
    let cpu = || Duration::from(ClockId::CLOCK_THREAD_CPUTIME_ID.now().expect("a clock"));
    for (name, share, valid, accepts) in TARGETS {
        assert!(accepts(valid), "{name}: the valid input is refused");
        let (mut random, inputs, begun) = (Rng::new(seed), all * share / 1000, cpu());
        let (mut accepted, mut bytes, mut longest, mut last) = (0, 0, Duration::ZERO, begun);
        for index in 0..inputs {
            let input = mutated(valid, &mut random);
            MEMORY.set((0, 0));
            let (result, now) = (catch_unwind(|| accepts(&input)).ok(), cpu());
            (bytes, longest, last) = (bytes.max(MEMORY.get().1), longest.max(now - last), now);
            let is_sound = result.is_some() && bytes <= MOST_BYTES && longest <= MOST_TIME;
            assert!(
                is_sound,
                "{name}, seed {seed}, input {index}: {bytes} bytes, {longest:?}: {}",
                input.escape_ascii()
            );
            accepted += u64::from(result == Some(true));
        }
        println!(
            "{name}: {inputs} inputs in {:.1?}, {accepted} accepted; at most {bytes} bytes and {longest:.1?}",
            last - begun
        );
    }
}
