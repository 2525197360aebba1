//! Counts the partitions that this node's broker leads with fewer in-sync replicas than `min.insync.replicas`.
//!
//! The broker is asked only for the minimums of under-replicated topics, so never at rest. That read has its own
//! connection and task: it must not delay a probe, or make one fail.
//!
//! Effects: a TCP connection to this node's broker; the clock.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::client::connection::connector::{Connector, Target};
use crate::client::connection::wire::{exchange, request, text};
use crate::model::Fields;

const DESCRIBE_CONFIGS: (i16, i16) = (32, 1);
/// The type of a resource.
const TOPIC: u8 = 2;
const KEY: &str = "min.insync.replicas";
/// Topics in one request. The broker may read each of them from ZooKeeper.
const BATCH: usize = 100;
const REPLY_CAP: i32 = 1024 * 1024;
/// The time between two reads, and the limit of one.
const INTERVAL: Duration = Duration::from_secs(30);

/// By topic, the size of the ISR of each under-replicated partition that the broker leads.
pub(super) type ShrunkIsrs = BTreeMap<String, Vec<i32>>;
type Minimums = BTreeMap<String, i32>;

#[derive(Debug, Default)]
pub(super) struct UnderMinIsr {
    pub shrunk: ShrunkIsrs,
    minimums: Minimums,
    asked: Option<Instant>,
    /// The reads since the last reply.
    unanswered: u32,
    reading: JoinSet<Option<Minimums>>,
}

impl UnderMinIsr {
    /// Takes the result of the last read, and starts the next one if it is due.
    pub(super) fn refresh(&mut self, connector: &Connector, address: &str) {
        if let Some(Ok(Some(minimums))) = self.reading.try_join_next() {
            self.minimums = minimums;
            self.unanswered = 0;
        }
        // Without ZooKeeper's quorum, each read blocks one of the broker's eight threads until that returns.
        let pause = INTERVAL.saturating_mul(10_u32.saturating_pow(self.unanswered.saturating_sub(1)));
        let is_due = self.reading.is_empty() && self.asked.is_none_or(|at| at.elapsed() >= pause);
        if self.shrunk.is_empty() {
            self.minimums.clear();
            self.unanswered = 0;
        } else if is_due {
            self.asked = Some(Instant::now());
            self.unanswered += 1;
            let read = read(connector.clone(), address.to_owned(), self.shrunk.keys().cloned().collect());
            self.reading.spawn(async { timeout(INTERVAL, read).await.ok()? });
        }
    }

    /// `None` instead of 0 while a minimum is unknown.
    pub(super) fn count(&self) -> Option<u32> {
        let mut count = 0;
        let mut is_complete = true;
        for (topic, sizes) in &self.shrunk {
            match self.minimums.get(topic) {
                Some(minimum) => count += sizes.iter().map(|size| u32::from(size < minimum)).sum::<u32>(),
                None => is_complete = false,
            }
        }
        (is_complete || count > 0).then_some(count)
    }
}

async fn read(connector: Connector, address: String, topics: Vec<String>) -> Option<Minimums> {
    let mut link = connector.connect(&address, Target::Own).await.ok()?;
    let mut minimums = Minimums::new();
    for batch in topics.chunks(BATCH) {
        let mut body = (batch.len() as i32).to_be_bytes().to_vec();
        for topic in batch {
            body.extend([&[TOPIC][..], &text(topic), &1_i32.to_be_bytes(), &text(KEY)].concat());
        }
        body.push(0); // no synonyms
        let reply = exchange(&mut link, &request(DESCRIBE_CONFIGS, 1, &body), REPLY_CAP).await.ok()?;
        minimums.extend(parse(&reply).ok()?);
    }
    Some(minimums)
}

/// A topic with an error has no properties, and is left out.
fn parse(reply: &[u8]) -> Result<Minimums, String> {
    let mut fields = Fields::of(reply, 1)?;
    let mut minimums = Minimums::new();
    fields.int("the throttle time")?;
    for _ in 0..fields.count("the list of resources")? {
        fields.short("the error code")?;
        fields.text("the error message")?;
        fields.take::<1>("the type of the resource")?;
        let topic = String::from_utf8_lossy(fields.text("the name of the resource")?);
        for _ in 0..fields.count("the list of properties")? {
            let name = fields.text("the name of a property")?;
            let value = String::from_utf8_lossy(fields.text("the value of a property")?);
            fields.take::<3>("the source of a property")?;
            fields.count("the list of synonyms")?;
            if name == KEY.as_bytes() {
                minimums.extend(value.parse().ok().map(|minimum| (topic.to_string(), minimum)));
            }
        }
    }
    Ok(minimums)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_asked_at_rest() {
        let mut gauge = UnderMinIsr::default();
        gauge.refresh(&Connector::plain(), "");
        assert_eq!((gauge.count(), gauge.asked), (Some(0), None));
    }

    #[test]
    fn a_topic_that_is_refused_hides_no_other_and_does_not_count_as_writable() {
        let head = [0, 1, 0, 2].map(i32::to_be_bytes).concat();
        let refused = [&[0, 29, 255, 255, TOPIC][..], &text("secret"), &[0; 4]].concat();
        let known = [&[0, 0, 0, 0, TOPIC][..], &text("t"), &[0, 0, 0, 1], &text(KEY), &text("2"), &[0; 7]].concat();
        let reply = [head, refused, known].concat();
        assert!((0..reply.len()).all(|end| parse(&reply[..end]).is_err()));
        let count = |shrunk: &[(&str, &[i32])]| {
            let shrunk = shrunk.iter().map(|(topic, sizes)| ((*topic).to_owned(), sizes.to_vec())).collect();
            UnderMinIsr { shrunk, minimums: parse(&reply).expect("a reply"), ..UnderMinIsr::default() }.count()
        };
        assert_eq!(count(&[("t", &[2])]), Some(0));
        assert_eq!(count(&[("t", &[1, 2, 1]), ("secret", &[1])]), Some(2));
        assert_eq!(count(&[("t", &[2]), ("secret", &[1])]), None);
    }
}
