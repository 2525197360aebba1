//! The cluster with a past changes its release.

use super::pastes;
use super::tour::{KAFKA_4_4, Release, Tour, unpack};
use crate::cluster::archives;

impl Tour {
    /// All commands of `Meeting::Upgrade`.
    pub fn upgrade_with_every_command(&mut self, to: Release) {
        self.provide(to);
        // The first attempt may store a default before its abort. Then only that attempt has the note about it.
        let mut said = String::new();
        self.while_locked(|| {
            said = self.run(&format!("upgrade --to {} --yes --detach", to.0), "");
            for command in ["upgrade pause", "upgrade resume", "upgrade abort"] {
                self.run(command, "");
            }
        });
        said += &self.run(&format!("upgrade --to {} --yes --soak 0 --retry", to.0), "the upgrade is done");
        self.follow_advice_and_restart(&said, to);
    }

    /// The old release leads during the pause, with whatever the upgrade has stored by then.
    fn upgrade_with_pause(&mut self, to: Release) {
        self.provide(to);
        let said = self.run(&format!("upgrade --to {} --yes --soak 0 --pause-after-first", to.0), "upgrade resume");
        self.past.census(&self.bed, &format!("the first node of the upgrade to {}", to.0));
        self.run("upgrade resume --yes", "");
        self.run("upgrade status --watch", "the upgrade is done");
        self.follow_advice_and_restart(&said, to);
    }

    pub(super) fn provide(&self, release: Release) {
        unpack(&self.bed, release);
        self.bed.nodes().for_each(|n| archives::link(&self.bed.load(n).expect("valid"), true));
    }

    /// `said` has the notes of the upgrade.
    fn follow_advice_and_restart(&mut self, said: &str, to: Release) {
        // Only the step to Kafka 4 stores a default.
        let advice = pastes::deletion_after("or later run ", said);
        assert_eq!(advice.is_some(), to == KAFKA_4_4, "{said}");
        if let Some(deletion) = advice {
            self.census(&format!("the upgrade to {}", to.0));
            pastes::run(&self.bed, &format!("{deletion} {}", pastes::connection(&self.bed)));
        }
        self.stop_cluster_and_start();
        self.census(&format!("the upgrade to {} and a restart", to.0));
    }
}

mod variants {
    use super::super::tour::{Access, KAFKA_3_6, KAFKA_3_8, KAFKA_3_9};
    use super::*;
    use crate::budget;

    fn goes(net: &str, from: Release, releases: &[Release]) {
        budget::take(4, 200 * releases.len() as u32);
        let mut tour = Tour::begin(net, from, Access::Open);
        tour.census("its creation");
        releases.iter().for_each(|to| tour.upgrade_with_pause(*to));
        tour.end(&[]);
    }

    #[test]
    fn the_past_goes_from_3_6_through_3_8_0_and_3_9_to_4() {
        goes("127.0.136", KAFKA_3_6, &[KAFKA_3_8, KAFKA_3_9, KAFKA_4_4]);
    }

    #[test]
    fn the_past_goes_from_3_6_directly_to_4() {
        goes("127.0.137", KAFKA_3_6, &[KAFKA_4_4]);
    }

    #[test]
    fn the_past_goes_from_3_8_0_directly_to_4() {
        goes("127.0.138", KAFKA_3_8, &[KAFKA_4_4]);
    }

    #[test]
    fn the_past_returns_from_4_to_3_8_0() {
        budget::take(4, 200);
        let mut tour = Tour::begin("127.0.139", KAFKA_3_8, Access::Open);
        tour.provide(KAFKA_4_4);
        tour.run("upgrade --to 4.4.0 --yes --soak 0 --pause-after-first", "upgrade resume");
        tour.run("upgrade --back --yes", "is done");
        tour.census("the way back");
        tour.stop_cluster_and_start();
        tour.census("the way back and a restart");
        tour.end(&[]);
    }
}
