//! The option `--together` of `roll`, `apply` and `upgrade`.
//!
//! Effects: reads the cluster, through `cluster::safety::snapshot`.

use std::num::IntErrorKind;

use clap::Args;

use crate::cluster::documents::lock::MAX_HOLDERS;
use crate::cluster::safety::batches::{Together, plan};
use crate::cluster::safety::roll_order::order;
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::config::Config;
use crate::model::NodeName;

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct TogetherArgs {
    /// After the first broker, restart up to N at once that share no partition, such as those of a rack
    #[arg(long, value_name = "N", value_parser = brokers)]
    together: Option<usize>,
}

impl TogetherArgs {
    /// `None` for one node at a time.
    pub(super) fn most(self) -> Option<usize> {
        self.together.filter(|most| *most > 1)
    }

    /// The notes of a plan in which the `brokers` restart. Each step chooses its batches again when it begins.
    pub(super) async fn preview(self, config: &Config, brokers: Vec<NodeName>) -> Vec<String> {
        let Some(most) = self.most() else { return Vec::new() };
        let view = read_snapshot(config, CLUSTER_TIMEOUT).await;
        let brokers = Vec::from_iter(brokers.into_iter().filter(|node| !view.left.contains(node)));
        let order = Vec::from_iter(order(&view, &brokers).into_iter().map(|(node, _)| node));
        let batches = plan(config, &view, &order, &Together { most, brokers });
        let has_batch = batches.batches.len() < order.len();
        let found = has_batch
            .then(|| format!("as the partitions are now, the brokers restart in these turns: {}", batches.text()));
        found.into_iter().chain(batches.notes).collect()
    }
}

/// A number above the largest batch means that batch.
fn brokers(text: &str) -> Result<usize, String> {
    match text.parse::<usize>() {
        Ok(most @ 1..) => Ok(most.min(MAX_HOLDERS)),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Ok(MAX_HOLDERS),
        Ok(0) | Err(_) => Err("give a number of brokers, at least 1".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_means_no_batches_and_a_huge_number_the_largest_ones() {
        let most = |text: &str| brokers(text).ok().map(|most| TogetherArgs { together: Some(most) }.most());
        assert_eq!(["0", "-1", "two"].map(most), [None; 3]);
        assert_eq!(["1", "2"].map(most), [Some(None), Some(Some(2))]);
        assert_eq!(["1000", &"9".repeat(30)].map(most), [Some(Some(MAX_HOLDERS)); 2]);
    }
}
