//! Proves that a server belongs to this ensemble and has a quorum, which a reply to `srvr` without TLS does not.
//!
//! Only a server with a quorum opens a session, and the last message of DIGEST-MD5 shows that it knows the password. The
//! `zookeeper-client` crate also accepts a server that skips the login. So the requests are written here, as defined in
//! `zookeeper.jute`, with the mechanism that this crate registers in `rsasl`.
//!
//! Effects: a short session with ZooKeeper.

use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::prelude::{Mechname, SASLClient, SASLConfig, SessionError};
use rsasl::property::{AuthId, Password};

use crate::client::connection::dial::{self, Link};
use crate::client::connection::wire::exchange;
use crate::model::Fields;
use crate::security::jaas::Login;

// Codes from ZooKeeper's `ZooDefs.OpCode`.
const SASL: i32 = 102;
const CLOSE_SESSION: i32 = -11;
/// The messages of the login have a few hundred bytes.
const CAP: i32 = 4096;
/// In milliseconds. The server raises it to its minimum.
const SESSION_TIMEOUT: i32 = 1;

/// Whether the server at `address` opens a session, and knows the password of `login`. Has no time limit.
pub(crate) async fn has_quorum(address: &str, login: Login) -> bool {
    let Ok(stream) = dial::connect(address).await else { return false };
    let mut link = Link::from(stream);
    // The protocol's version and the last zxid; then a new session, its empty password, and "not read-only".
    let connect = [&[0; 12][..], &SESSION_TIMEOUT.to_be_bytes(), &[0; 8], &with_length(&[0; 16]), &[0]].concat();
    if exchange(&mut link, &with_length(&connect), CAP).await.is_err() {
        return false;
    }
    let is_proven = log_in(&mut link, login).await.is_some();
    let _ = request(&mut link, 3, CLOSE_SESSION, &[]).await;
    is_proven
}

async fn log_in(link: &mut Link, login: Login) -> Option<()> {
    let config = SASLConfig::builder().with_defaults().with_callback(Credentials(login)).ok()?;
    let mut session = SASLClient::new(config).start_suggested(&[Mechname::parse(b"DIGEST-MD5").ok()?]).ok()?;
    let mut message = Vec::new();
    // The first reply has the challenge, and the second the server's proof.
    for xid in [1, 2] {
        let reply = request(link, xid, SASL, &with_length(&message)).await?;
        message.clear();
        if session.step(Some(reply.get(size_of::<i32>()..)?), &mut message).ok()?.is_finished() {
            return Some(());
        }
    }
    None
}

/// The body of the reply, unless that has an error.
async fn request(link: &mut Link, xid: i32, operation: i32, body: &[u8]) -> Option<Vec<u8>> {
    let request = [&xid.to_be_bytes(), &operation.to_be_bytes(), body].concat();
    let reply = exchange(link, &with_length(&request), CAP).await.ok()?;
    let mut fields = Fields::of(&reply, xid).ok()?;
    let _zxid = fields.long("the zxid").ok()?;
    (fields.int("the error code").ok()? == 0).then(|| fields.rest().to_vec())
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
}

struct Credentials(Login);

impl SessionCallback for Credentials {
    fn callback(&self, _: &SessionData, _: &Context, request: &mut Request<'_>) -> Result<(), SessionError> {
        let (user, password) = &self.0;
        request.satisfy::<AuthId>(user)?.satisfy::<Password>(password.as_bytes())?;
        Ok(())
    }
}
