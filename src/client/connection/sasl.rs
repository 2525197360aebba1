//! Logs in to a broker by SASL, for `connector`: first the mechanism (SaslHandshake), then its messages
//! (SaslAuthenticate).
//!
//! Brokers from 2.2 to 4.4 support the versions used here.
//!
//! Effects: sends requests to a broker.

use std::fmt::Display;
use std::time::Duration;

use rsasl::config::SASLConfig;
use rsasl::prelude::{Mechname, MessageSent, SASLClient, SessionError, State};

use crate::model::Fields;
use crate::security::access::{AccessError, LoginSettings};

use super::dial::Link;
use super::wire::{Failure, error_code, exchange, request, text};

const SASL_HANDSHAKE: (i16, i16) = (17, 1);
/// Since v1, the reply tells how long the login is valid.
const SASL_AUTHENTICATE: (i16, i16) = (36, 1);
/// Error codes of Kafka's `Errors`.
const UNSUPPORTED_MECHANISM: i16 = 33;
const AUTHENTICATION_FAILED: i16 = 58;

/// The messages of all mechanisms together have less than 1 KiB.
const CAP: i32 = 64 * 1024;
/// Kafka uses 4096 to 16384 iterations. Each costs about a microsecond in the event loop.
const MOST_ITERATIONS: u32 = 100_000;

/// Logs in. Returns how long the login is valid, if the broker limits that.
pub(crate) async fn log_in(link: &mut Link, login: &LoginSettings) -> Result<Option<Duration>, Failure> {
    let local = |error: &dyn Display| Failure::from(AccessError::Sasl(error.to_string()));
    let mechanism = login.mechanism.as_str();
    let mut correlation = 1;
    let reply = exchange(link, &request(SASL_HANDSHAKE, correlation, &text(mechanism)), CAP).await?;
    if let Some(offered) = offered(&reply, correlation).map_err(Failure::Invalid)? {
        return Err(AccessError::Mechanism { mechanism: mechanism.to_owned(), offered }.into());
    }
    // rsasl escapes `=` and `,` in the name for SCRAM.
    let config = SASLConfig::with_credentials(None, login.user.clone(), login.password.clone())
        .map_err(|error| local(&error))?;
    let name = Mechname::parse(mechanism.as_bytes()).map_err(|error| local(&error))?;
    let session = SASLClient::new(config).start_suggested(&[name]);
    let mut session = session.map_err(|error| local(&error))?;
    let (mut received, mut lifetime) = (None, None);
    loop {
        let mut message = Vec::new();
        let state = session.step(received.as_deref(), &mut message).map_err(|error| match error {
            SessionError::MutualAuthenticationFailed => {
                local(&"the server cannot prove that it knows the password, so it may not be the broker; check which process listens on this port")
            }
            error => local(&error),
        })?;
        if let State::Running | State::Finished(MessageSent::Yes) = state {
            correlation += 1;
            let body = [&(message.len() as i32).to_be_bytes(), message.as_slice()].concat();
            let reply = exchange(link, &request(SASL_AUTHENTICATE, correlation, &body), CAP).await?;
            let answer = answer(&reply, correlation).map_err(Failure::Invalid)?;
            let (answer, valid) = answer.map_err(|(code, message)| match code {
                AUTHENTICATION_FAILED => {
                    AccessError::Login { mechanism: mechanism.to_owned(), user: login.user.clone() }
                }
                code => AccessError::Sasl(format!("{}: {message}", error_code(code))),
            })?;
            // rsasl 2.3 panics on a field without room for its name and the equals sign.
            if mechanism != "PLAIN" && answer.split(|byte| *byte == b',').any(|field| field.len() < 2) {
                return Err(local(&"the broker sent an incomplete SCRAM message; see the broker's log"));
            }
            if iterations(answer) > MOST_ITERATIONS {
                return Err(local(&format!(
                    "the broker requires more SCRAM iterations than kafka-node allows ({MOST_ITERATIONS}); set the user's password again with fewer iterations"
                )));
            }
            (received, lifetime) = (Some(answer.to_vec()), valid);
        }
        if state.is_finished() {
            return Ok(lifetime);
        }
    }
}

/// `None` if the broker accepts the mechanism; otherwise those that it offers.
pub(crate) fn offered(reply: &[u8], correlation: i32) -> Result<Option<String>, String> {
    let mut fields = Fields::of(reply, correlation)?;
    let code = fields.short("the error code")?;
    let mut offered = Vec::new();
    for _ in 0..fields.count("the list of mechanisms")? {
        offered.push(String::from_utf8_lossy(fields.text("a mechanism")?).into_owned());
    }
    fields.end()?;
    match code {
        0 => Ok(None),
        UNSUPPORTED_MECHANISM if offered.is_empty() => Ok(Some("none".to_owned())),
        UNSUPPORTED_MECHANISM => Ok(Some(offered.join(", "))),
        code => Err(format!("the broker replied to SaslHandshake with {}", error_code(code))),
    }
}

/// The mechanism's next message and how long the login is valid; or an error code with the broker's message.
type Answer<'a> = Result<(&'a [u8], Option<Duration>), (i16, String)>;

pub(crate) fn answer(reply: &[u8], correlation: i32) -> Result<Answer<'_>, String> {
    let mut fields = Fields::of(reply, correlation)?;
    let code = fields.short("the error code")?;
    let message = String::from_utf8_lossy(fields.text("the error message")?).into_owned();
    let length = fields.int("the length of the mechanism's message")?.max(0).cast_unsigned();
    let bytes = fields.bytes(length, "the mechanism's message")?;
    let lifetime = u64::try_from(fields.long("the lifetime of the login")?).unwrap_or_default();
    fields.end()?;
    let lifetime = (lifetime > 0).then(|| Duration::from_millis(lifetime));
    Ok(if code == 0 { Ok((bytes, lifetime)) } else { Err((code, message)) })
}

/// The number of iterations in SCRAM's first message of the server (`r=..,s=..,i=4096`); 0 for other messages.
fn iterations(message: &[u8]) -> u32 {
    let text = String::from_utf8_lossy(message);
    let number = text.split(',').find_map(|field| field.strip_prefix("i="));
    number.map_or(0, |number| number.parse().unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reply(body: &[&[u8]]) -> Vec<u8> {
        let content = [&7_i32.to_be_bytes(), body.concat().as_slice()].concat();
        [&(content.len() as i32).to_be_bytes(), content.as_slice()].concat()
    }

    #[test]
    fn the_offered_mechanisms_are_read_only_if_the_wanted_one_is_missing() {
        let list = [&2_i32.to_be_bytes()[..], &text(b"GSSAPI"), &text(b"PLAIN")].concat();
        assert_eq!(offered(&reply(&[&[0, 0], &list]), 7), Ok(None));
        assert_eq!(offered(&reply(&[&[0, 33], &list]), 7), Ok(Some("GSSAPI, PLAIN".to_owned())));
        assert!(offered(&reply(&[&[0, 34], &list]), 7).is_err());
    }

    #[test]
    fn an_answer_has_a_message_or_an_error() {
        let good = reply(&[&[0, 0], &[0xff, 0xff], &3_i32.to_be_bytes(), b"abc", &60_000_i64.to_be_bytes()]);
        assert_eq!(answer(&good, 7), Ok(Ok((&b"abc"[..], Some(Duration::from_secs(60))))));
        let bad = reply(&[&[0, 58], &text(b"no"), &0_i32.to_be_bytes(), &0_i64.to_be_bytes()]);
        assert_eq!(answer(&bad, 7), Ok(Err((58, "no".to_owned()))));
    }

    #[test]
    fn a_number_of_iterations_is_found_in_the_first_message_only() {
        assert_eq!(iterations(b"r=abc,s=c2FsdA==,i=8192"), 8192);
        assert_eq!(iterations(b"r=abc,s=c2FsdA==,i=99999999999"), u32::MAX);
        assert_eq!(iterations(b"v=c2lnbmF0dXJl"), 0);
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let reply = reply(&[&bytes]);
            let _ = (offered(&reply, 7), answer(&reply, 7), iterations(&bytes));
        }
    }
}
