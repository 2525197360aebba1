//! Resolves `host:port` for `dial`, and remembers the result. An open connection survives a failure of the name server,
//! but most probes open a new one each time: without this memory they would fail where Kafka and ZooKeeper continue.
//!
//! Effects: a thread for each lookup, at most one for each name, because a lookup may hang.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::machine::names;

/// How long to wait for a lookup if an earlier result exists. A name server in the same network needs a millisecond.
const FRESH_WITHIN: Duration = Duration::from_millis(100);

static NAMES: Mutex<BTreeMap<String, Name>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Name {
    /// The last successful result.
    known: Vec<SocketAddr>,
    /// `known` is where a running JVM listens, whatever the name server says now.
    is_pinned: bool,
    /// The lookup in progress; its value is the error once it has failed.
    lookup: Option<watch::Receiver<String>>,
}

fn names() -> MutexGuard<'static, BTreeMap<String, Name>> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The current addresses of `address`, or the last known ones if the lookup fails or is slow.
pub async fn resolve(address: &str) -> Result<Vec<SocketAddr>, String> {
    resolve_by(address, |address| names::look_up(address)).await
}

/// Resolves the address of a JVM on this node, and keeps the result until [`unpin`].
pub async fn pin(address: &str) -> Result<(), String> {
    resolve(address).await?;
    names().entry(address.to_owned()).and_modify(|name| name.is_pinned = true);
    Ok(())
}

/// A new JVM starts, and resolves its address again.
pub fn unpin(address: &str) {
    names().entry(address.to_owned()).and_modify(|name| name.is_pinned = false);
}

async fn resolve_by(
    address: &str,
    look_up: fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> Result<Vec<SocketAddr>, String> {
    if let Ok(numeric) = address.parse() {
        return Ok(vec![numeric]);
    }
    let (mut lookup, is_known) = {
        let mut names = names();
        let name = names.entry(address.to_owned()).or_default();
        if name.is_pinned || (name.lookup.is_some() && !name.known.is_empty()) {
            return Ok(name.known.clone());
        }
        let lookup = match name.lookup.clone() {
            Some(lookup) => lookup,
            None => name.lookup.insert(start(address.to_owned(), look_up).map_err(|error| error.to_string())?).clone(),
        };
        (lookup, !name.known.is_empty())
    };
    let ended = async { while lookup.changed().await.is_ok() {} };
    match is_known {
        true => drop(timeout(FRESH_WITHIN, ended).await),
        false => ended.await,
    }
    let known = names().get(address).map(|name| name.known.clone()).unwrap_or_default();
    if known.is_empty() { Err(lookup.borrow().clone()) } else { Ok(known) }
}

/// Starts a lookup. Its channel closes when the result is stored.
fn start(address: String, look_up: fn(&str) -> io::Result<Vec<SocketAddr>>) -> io::Result<watch::Receiver<String>> {
    let (error, lookup) = watch::channel(format!("{address} has no address"));
    thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        let found = look_up(&address);
        let mut names = names();
        let name = names.entry(address).or_default();
        name.lookup = None;
        match found {
            Ok(found) if found.is_empty() || name.is_pinned => {}
            Ok(found) => name.known = found,
            Err(failure) => drop(error.send(failure.to_string())),
        }
    })?;
    Ok(lookup)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, last], 1))]
    }

    #[tokio::test]
    async fn the_last_address_is_used_while_lookups_fail_or_hang() {
        let fails = |_: &str| Err(io::Error::other("no name server"));
        assert_eq!(resolve_by("fails.invalid:1", fails).await, Err("no name server".to_owned()));
        assert_eq!(resolve_by("fails.invalid:1", |_| Ok(at(1))).await, Ok(at(1)));
        assert_eq!(resolve_by("fails.invalid:1", fails).await, Ok(at(1)));
        let hangs = |_: &str| loop {
            thread::park();
        };
        for _ in 0..3 {
            assert_eq!(resolve_by("fails.invalid:1", hangs).await, Ok(at(1)));
        }
    }

    #[tokio::test]
    async fn a_name_follows_its_machine_unless_a_running_jvm_listens_at_the_old_address() {
        let name = "moves.invalid:1";
        assert_eq!(resolve_by(name, |_| Ok(at(1))).await, Ok(at(1)));
        names().entry(name.to_owned()).and_modify(|name| name.is_pinned = true);
        assert_eq!(resolve_by(name, |_| Ok(at(2))).await, Ok(at(1)));
        unpin(name);
        let moved = async { while resolve_by(name, |_| Ok(at(2))).await != Ok(at(2)) {} };
        timeout(Duration::from_secs(60), moved).await.expect("the new address");
    }
}
