//! `kafka-node verify --partition`: reads every replica of one partition, and says which are whole.
//!
//! Effects: queries the brokers.

use crate::client::kafka::broker::KafkaError;
use crate::client::kafka::damage::Soundness;
use crate::model::PartitionId;

use super::Verifier;

impl Verifier<'_> {
    pub(super) async fn copies(&mut self, of: &PartitionId) {
        for at in 0..self.brokers.len() {
            self.broker_answers(at).await;
        }
        let (Some(via), limit) = (self.local_broker(), self.call_limit()) else { return };
        self.stage = "reading the replicas; a large partition needs a longer --timeout";
        let name = format!("{}-{}", of.0, of.1);
        let partitions = self.brokers[via].client.partitions(&of.0, limit).await.map_err(|error| error.to_string());
        let found = partitions.and_then(|all| {
            all.into_iter().flatten().find(|it| it.index == of.1).ok_or("there is no such partition".to_owned())
        });
        let Some(partition) = self.check("partition", &format!("{name} exists"), found) else { return };
        let mut copies = Copies::default();
        for &broker in &partition.replicas {
            let at = self.brokers.iter().position(|it| it.id == broker);
            let node = at.map_or_else(|| format!("broker {broker}"), |at| self.brokers[at].name.clone());
            let text = format!("the copy of {name} on {node} is whole");
            let read = match at.filter(|at| self.brokers[*at].answers) {
                Some(at) => self.read_copy(at, of).await,
                None => Err("its broker does not respond".to_owned()),
            };
            match read {
                Ok(Soundness::WholeUpTo(end)) => {
                    let is_in_sync = partition.in_sync.contains(&broker);
                    let state = if is_in_sync { "in sync" } else { "but not in sync" };
                    self.check("whole", &format!("{text} up to offset {end}, {state}"), Ok::<(), String>(()));
                    copies.whole.push((node, end, is_in_sync));
                }
                Ok(Soundness::DamagedAt(offset)) => {
                    self.check("whole", &text, Err::<(), _>(format!("it is damaged at offset {offset}")));
                    copies.damaged.push((node, offset));
                }
                Err(error) => {
                    self.check("whole", &text, Err::<(), _>(error));
                    copies.unread.push(node);
                }
            }
        }
        if let Some(advice) = copies.repair(&name) {
            self.note("repair", format!("{advice}; see \"Records are damaged\" in docs/guides/troubleshooting.md"));
        }
    }

    async fn read_copy(&mut self, at: usize, of: &PartitionId) -> Result<Soundness, String> {
        let (limit, client) = (self.call_limit(), &mut self.brokers[at].client);
        let text = |error: KafkaError| error.to_string();
        let start = client.local_start(of, limit).await.map_err(text)?;
        let mut ends = client.log_ends(std::slice::from_ref(of), limit).await.map_err(text)?;
        let end = ends.remove(of).transpose().map_err(text)?.ok_or("its end is unknown")?;
        match client.soundness(of, start..end, usize::MAX, self.deadline).await.map_err(text)? {
            Soundness::WholeUpTo(read) if read < end => {
                Err(format!("the broker returns nothing at offset {read}, before the end at {end}: damage, or a quota"))
            }
            found => Ok(found),
        }
    }
}

/// The replicas of a partition, by the names of their nodes.
#[derive(Default)]
struct Copies {
    /// Each with its end, and whether it is in sync.
    whole: Vec<(String, i64, bool)>,
    /// Each with the offset of its damage.
    damaged: Vec<(String, i64)>,
    unread: Vec<String>,
}

impl Copies {
    /// `None` if none is damaged.
    fn repair(&self, partition: &str) -> Option<String> {
        let (node, offset) = self.damaged.first()?;
        let has_records = self.whole.iter().find(|(_, end, _)| end > offset);
        Some(if self.whole.iter().any(|(_, _, is_in_sync)| *is_in_sync) {
            format!(
                "a whole copy is in sync, so nothing is lost. On {node}: stop kafka-node, move the directory {partition} out of \
                 the log directory, and start it"
            )
        } else if let Some(unread) = self.unread.first() {
            format!("repair nothing yet: the copy on {unread} may be whole, so repeat this when it can be read")
        } else if let Some((other, ..)) = has_records {
            format!("repair nothing yet: the copy on {other} has those records, so repeat this when it is in sync")
        } else {
            "no copy is whole, so each repair loses records".to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_advised_only_if_every_copy_was_read_and_none_has_the_records() {
        let advice = |end, is_in_sync, unread: &[&str]| {
            let (whole, damaged) = (vec![("b".to_owned(), end, is_in_sync)], vec![("a".to_owned(), 5)]);
            let copies = Copies { whole, damaged, unread: unread.iter().map(|it| it.to_string()).collect() };
            copies.repair("t-0").unwrap_or_default()
        };
        assert!(advice(9, true, &["c"]).contains("nothing is lost. On a:"));
        assert!(advice(0, false, &["c"]).contains("the copy on c may be whole"));
        assert!(advice(9, false, &[]).contains("the copy on b has those records"));
        assert!(advice(5, false, &[]).contains("loses records"));
        assert_eq!(Copies::default().repair("t-0"), None);
    }
}
