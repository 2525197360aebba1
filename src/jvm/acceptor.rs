//! Collects the new connections that a broker logs while it has closing ports. `reader` passes these records here
//! instead of to the journal, and `runtime::old_port` takes the result.
//!
//! Effects: through `machine::clock`.

use std::net::IpAddr;
use std::sync::Mutex;

use crate::logs::lock;
use crate::machine::clock::unix_seconds;
use crate::model::{Accepted, PortClients, without_brackets};

/// From `Acceptor.assignNewConnection`, which is the same from Kafka 2.6 to 4.4.
const ACCEPTED: &str = "Accepted connection from ";

#[derive(Debug)]
pub struct AcceptorLog {
    ports: Vec<u16>,
    accepted: Mutex<Accepted>,
}

impl AcceptorLog {
    pub fn new(ports: Vec<u16>) -> AcceptorLog {
        AcceptorLog { ports, accepted: Mutex::default() }
    }

    /// Returns whether `text`, a line or a message, is about a new connection.
    pub fn note(&self, text: &[u8]) -> bool {
        let Some((client, port)) = str::from_utf8(text).ok().and_then(connection) else { return false };
        let (mut accepted, now) = (lock(&self.accepted), unix_seconds());
        accepted.first.get_or_insert(now);
        if self.ports.contains(&port) && accepted.last.len() < PortClients::MOST {
            accepted.last.insert(client, now);
        }
        true
    }

    pub fn take(&self) -> Accepted {
        std::mem::take(&mut lock(&self.accepted))
    }
}

/// The client's address and the broker's port. Java writes `NAME/ADDRESS:PORT`, and since 14 puts IPv6 in brackets.
fn connection(text: &str) -> Option<(IpAddr, u16)> {
    let (client, rest) = text.split_once(ACCEPTED)?.1.split_once(" on ")?;
    let client = without_brackets(client.split_once('/')?.1.rsplit_once(':')?.0).split('%').next()?;
    let port = rest.split_once(" and assigned it")?.0.rsplit_once(':')?.1;
    Some((client.parse::<IpAddr>().ok()?.to_canonical(), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_an_address_is_read_and_only_closing_ports_count() {
        let log = AcceptorLog::new(vec![9092]);
        for (from, to) in [
            ("/10.0.0.7:40112", "/10.0.0.1:9092"),
            ("app/10.0.0.8:40112", "0.0.0.0/0.0.0.0:9092"),
            ("/10.0.0.9:9092", "/10.0.0.1:9094"),
            ("/0:0:0:0:0:0:0:1:4011", "/0:0:0:0:0:0:0:1:9092"),
            ("/[fe80:0:0:0:0:0:0:7%2]:40112", "/[fe80:0:0:0:0:0:0:1%2]:9092"),
        ] {
            let message = format!(
                "Accepted connection from {from} on {to} and assigned it to processor 1, sendBufferSize [actual|requested]: \
                 [102400|102400] recvBufferSize [actual|requested]: [102400|102400]"
            );
            assert!(log.note(message.as_bytes()), "{message}");
        }
        assert!(!log.note(b"Error while accepting connection"));
        let clients: Vec<String> = log.take().last.keys().map(IpAddr::to_string).collect();
        assert_eq!(clients, ["10.0.0.7", "10.0.0.8", "::1", "fe80::7"]);
        assert_eq!(log.take().first, None);
    }
}
