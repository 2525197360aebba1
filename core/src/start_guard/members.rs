//! Decides whether a quorum member may start without data, or with an older copy than a broker's.
//!
//! A member without data votes for any candidate, also for one that missed the last changes. And brokers follow
//! whatever quorum has their cluster id. `cluster::preconditions::empty_member` collects the facts.

use crate::model::Voter;

use super::copies::LogEnd;

/// What a member without data does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmptyStart {
    /// It starts, and copies the data of the others.
    Join,
    /// No member has data. It starts together with the others, as a new cluster.
    Form,
    Wait,
}

/// What the ports of a voter show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub state: Voter,
    /// The cluster is secured, and the reply may come from a stranger.
    pub lacks_proof: bool,
}

impl Claim {
    pub fn believed(state: Voter) -> Claim {
        Claim { state, lacks_proof: false }
    }

    /// The state without what a stranger may have said.
    pub fn proven(self) -> Voter {
        if self.lacks_proof { Voter::Silent } else { self.state }
    }
}

/// Decides for the member at the index `own` of `claims`, which are in the order of the configuration.
///
/// A claim without proof may be a stranger's, or that of a node with other passwords. So the member starts only if that
/// is right in both cases.
pub fn start_among(claims: &[Claim], own: usize, is_dynamic: bool) -> EmptyStart {
    let decide = if is_dynamic { empty_dynamic_start } else { empty_start };
    let if_true = decide(&Vec::from_iter(claims.iter().map(|claim| claim.state)), own);
    let if_false = decide(&Vec::from_iter(claims.iter().map(|claim| claim.proven())), own);
    if if_true == if_false { if_true } else { EmptyStart::Wait }
}

fn empty_start(voters: &[Voter], own: usize) -> EmptyStart {
    let count = |state| voters.iter().filter(|voter| **voter == state).count();
    let (majority, all_respond) = (voters.len() / 2 + 1, count(Voter::Silent) == 0);
    if count(Voter::InQuorum) > 0 {
        return EmptyStart::Join;
    }
    if count(Voter::Running) == 0 {
        // New machines cannot tell a new cluster from one whose only member with data is down.
        return if all_respond { EmptyStart::Form } else { EmptyStart::Wait };
    }
    // A majority elects its leader without help. A minority gets one vote after the other, so that the first quorum
    // needs every member with data; two empty members could elect each other.
    let is_next = voters.iter().position(|voter| matches!(voter, Voter::New | Voter::Emptied)) == Some(own);
    if all_respond && count(Voter::Running) < majority && is_next { EmptyStart::Join } else { EmptyStart::Wait }
}

/// As [`empty_start`], in a dynamic quorum. Its first voters need the directory id of each member, and a member that
/// has run before shows that the cluster is not new.
fn empty_dynamic_start(voters: &[Voter], own: usize) -> EmptyStart {
    match empty_start(voters, own) {
        EmptyStart::Form if voters.iter().any(|voter| *voter != Voter::New) => EmptyStart::Wait,
        start => start,
    }
}

/// What a broker's node shows about the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    pub has_partitions: bool,
    /// The last change in its copy of the KRaft metadata that was certainly committed.
    pub committed: Option<LogEnd>,
}

/// What the next quorum would have at best, if no quorum exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seed {
    /// All of its members are empty.
    Nothing,
    Log(LogEnd),
}

/// The seed of a quorum of the members with data, whose logs have these `ends`. `None` if one of them is unknown.
pub fn seed(ends: &[Option<LogEnd>]) -> Option<Seed> {
    let known: Option<Vec<LogEnd>> = ends.iter().copied().collect();
    Some(known?.into_iter().max().map_or(Seed::Nothing, Seed::Log))
}

impl Witness {
    /// Whether a quorum from `seed` would lack something that this broker has.
    pub fn contradicts(&self, seed: Seed) -> bool {
        match seed {
            Seed::Nothing => self.has_partitions || self.committed.is_some(),
            Seed::Log(end) => self.committed.is_some_and(|committed| committed > end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_without_data_votes_only_if_no_change_can_be_lost() {
        use EmptyStart::{Form, Join, Wait};
        use Voter::{Emptied, InQuorum, New, Running, Silent};
        let cases: [(&[Voter], usize, EmptyStart); 18] = [
            (&[InQuorum, InQuorum, New], 2, Join),
            (&[InQuorum, Silent, InQuorum, InQuorum, Emptied], 4, Join),
            (&[Silent, Running, New], 2, Wait),
            (&[Silent, Running, Emptied], 2, Wait),
            (&[Silent, Silent, New], 2, Wait),
            (&[Running, Running, New], 2, Wait),
            (&[Running, Running, Silent, New, New], 3, Wait),
            (&[Running, Silent, New, New, New], 2, Wait),
            (&[Running, New], 1, Join),
            (&[Running, New, Emptied], 1, Join),
            (&[Running, New, Emptied], 2, Wait),
            (&[Silent, New, New], 2, Wait),
            (&[New, New, New], 2, Form),
            (&[Silent, Silent, Silent, New, New], 4, Wait),
            (&[Silent, New, New, New, New], 4, Wait),
            (&[Silent, Emptied, New], 2, Wait),
            (&[Silent, Emptied, Emptied], 2, Wait),
            (&[Emptied, Emptied, Emptied], 1, Form),
        ];
        for (voters, own, expected) in cases {
            assert_eq!(empty_start(voters, own), expected, "{own} of {voters:?}");
        }
    }

    fn claims(proven: &[Voter], unproven: &[Voter]) -> Vec<Claim> {
        let unproven = unproven.iter().map(|state| Claim { state: *state, lacks_proof: true });
        proven.iter().copied().map(Claim::believed).chain(unproven).collect()
    }

    #[test]
    fn a_claim_without_proof_can_only_make_a_member_wait() {
        use EmptyStart::{Join, Wait};
        use Voter::{Emptied, InQuorum, New, Running, Silent};
        let cases: [(&[Voter], &[Voter], EmptyStart); 8] = [
            (&[New], &[New, New], Wait),
            (&[Emptied, Emptied], &[Emptied], Wait),
            (&[New, Silent], &[InQuorum], Wait),
            (&[New, New], &[Running], Wait),
            (&[New, Running], &[New], Wait),
            (&[New, New, New, Silent], &[Emptied], Wait),
            (&[New, New], &[New], Wait),
            (&[New, InQuorum], &[New], Join),
        ];
        for (proven, unproven, expected) in cases {
            let claims = claims(proven, unproven);
            assert_eq!(start_among(&claims, 0, false), expected, "{claims:?}");
        }
    }

    #[test]
    fn a_broker_contradicts_an_empty_or_older_seed() {
        let end = |offset| LogEnd { epoch: 1, offset };
        let broker = Witness { has_partitions: true, committed: Some(end(40)) };
        let contradicts = |ends: &[Option<LogEnd>]| seed(ends).is_some_and(|seed| broker.contradicts(seed));
        assert!(contradicts(&[]) && contradicts(&[Some(end(37))]));
        assert!(!contradicts(&[Some(end(37)), Some(end(40))]) && !contradicts(&[Some(end(37)), None]));
        assert!(!Witness { has_partitions: false, committed: None }.contradicts(Seed::Nothing));
    }

    #[test]
    fn a_dynamic_quorum_is_formed_only_by_all_members_of_a_new_cluster() {
        use EmptyStart::{Form, Join, Wait};
        use Voter::{Emptied, InQuorum, New, Running, Silent};
        for (voters, start) in [
            (&[New][..], Form),
            (&[New, New, New], Form),
            (&[New, New, Silent], Wait),
            (&[New, New, Emptied], Wait),
            (&[Emptied], Wait),
            (&[Emptied, InQuorum, Silent], Join),
            // The member that has written the first voters could not tell the others.
            (&[New, Running, New], Join),
        ] {
            assert_eq!(empty_dynamic_start(voters, 0), start, "{voters:?}");
        }
    }
}
