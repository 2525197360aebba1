//! Tells a supervisor of a new version of a document as soon as it is written. `runtime::questions` listens.
//!
//! That is only a hint. A version can be missed, or can be a claim that has lost, so no decision rests on one.
//!
//! Effects: watches znodes, or keeps one fetch waiting at the leader of the topic; the clock.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use zookeeper_client::{Client, Error};

use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::machine::deadline::Deadline;

use super::topic::{DOCUMENTS, TOPIC};
use super::{Backend, REQUEST_TIMEOUT, Store, claims};

/// How long a broker holds a fetch without a new record: the default of Kafka's consumers. The wait counts in the
/// broker's request times, where a longer one would set off the operator's alerts.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The least time between two reads, however often the documents are written.
const READ_PAUSE: Duration = Duration::from_millis(20);
/// The pause after ZooKeeper has refused a watch, or was unreachable.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

/// Receives the path and the text of a document.
type Listener = Arc<dyn Fn(&str, &[u8]) + Send + Sync>;

impl Store {
    /// Passes new versions of the documents at `paths` to `listener`. With the topic, that lasts until this call returns
    /// after a failure. With ZooKeeper it returns at once, and the watches last as long as the session.
    pub async fn listen(&self, paths: &[&'static str], listener: Listener) {
        match &self.backend {
            Backend::ZooKeeper(session) | Backend::Moving(session, _) => {
                for path in paths {
                    watch_znode(session, path, Arc::clone(&listener)).await;
                }
            }
            Backend::Topic(topic) => {
                // The regular read of the documents reports a failure.
                if let Ok(leader) = topic.leader_of_documents(REQUEST_TIMEOUT).await {
                    let _ = follow_log(leader, paths, &listener).await;
                }
            }
        }
    }
}

async fn follow_log(mut leader: BrokerClient, paths: &[&str], listener: &Listener) -> Result<(), KafkaError> {
    let mut next = leader.end_offset(TOPIC, DOCUMENTS, REQUEST_TIMEOUT).await?;
    loop {
        let wait = Deadline::after(FETCH_WAIT);
        let fetched = leader.fetch(TOPIC, DOCUMENTS, next, FETCH_WAIT, FETCH_WAIT + REQUEST_TIMEOUT).await?;
        for (_, (key, text)) in &fetched.records {
            if let Some((path, _)) = claims::path_and_version(&String::from_utf8_lossy(key))
                && paths.contains(&path)
                && !text.is_empty()
            {
                listener(path, text);
            }
        }
        if fetched.next > next {
            sleep(READ_PAUSE).await;
        } else if wait.left() > READ_PAUSE {
            // A broker that throttles this client replies at once, without records.
            sleep(wait.left()).await;
        }
        next = fetched.next;
    }
}

async fn watch_znode(session: &ZooKeeperSession, path: &'static str, listener: Listener) {
    let watch = |client: Client| async move {
        while !client.state().is_terminated() {
            let watched = read_and_await_change(&client, path, &listener).await;
            sleep(if watched.is_ok() { READ_PAUSE } else { FAILURE_PAUSE }).await;
        }
    };
    session.accompany(path, watch).await;
}

async fn read_and_await_change(client: &Client, path: &str, listener: &Listener) -> Result<(), Error> {
    let (stat, watcher) = client.check_and_watch_stat(path).await?;
    if stat.is_some() {
        listener(path, &client.get_data(path).await?.0);
    }
    watcher.changed().await;
    Ok(())
}
