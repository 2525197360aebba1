//! The maintenance lock while the shared documents move from ZooKeeper to the topic: two nodes try to acquire it, and
//! two others move the documents, in every possible order of their requests. Each request is atomic, as in ZooKeeper
//! and in the topic. The rules are those of `cluster::store::handover`.

use std::collections::HashSet;

type Node = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Marker {
    Absent,
    Moving,
    Done,
}

/// Both places, and what each participant knows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    /// The version and the holder of the lock in ZooKeeper.
    znode: (u32, Option<Node>),
    marker: Marker,
    /// The document in the topic, if there is one.
    topic: Option<Option<Node>>,
    participants: Vec<Participant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Participant {
    /// A node that acquires the lock. `Read` has read the first of the two znodes.
    Asks,
    Read((u32, Option<Node>), Marker),
    /// It has read both znodes, and writes.
    Writes((u32, Option<Node>)),
    AsksTopic,
    Holds,
    Refused,
    /// A node that moves the documents.
    Marks,
    Rewrites,
    Confirms((u32, Option<Node>)),
    Copies(Option<Node>),
    Finishes,
    Finished,
}

/// What a node reads first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum First {
    Document,
    Marker,
}

impl World {
    /// The world after the next request of participant `at`; `None` if it has ended.
    fn after(&self, at: Node, first: First) -> Option<World> {
        let mut world = self.clone();
        let next = match self.participants[at] {
            Participant::Asks => Participant::Read(self.znode, self.marker),
            // Only one of the two values was read before; the other one is read now.
            Participant::Read(znode, marker) => {
                let (znode, marker) = match first {
                    First::Document => (znode, self.marker),
                    First::Marker => (self.znode, marker),
                };
                match marker {
                    Marker::Absent if znode.1.is_none() => Participant::Writes(znode),
                    Marker::Absent => Participant::Refused,
                    Marker::Moving => Participant::Asks,
                    Marker::Done => Participant::AsksTopic,
                }
            }
            Participant::Writes(read) if read.0 == self.znode.0 => {
                world.znode = (read.0 + 1, Some(at));
                Participant::Holds
            }
            Participant::Writes(_) => Participant::Asks,
            Participant::AsksTopic if self.topic.flatten().is_none() => {
                world.topic = Some(Some(at));
                Participant::Holds
            }
            Participant::AsksTopic => Participant::Refused,
            Participant::Marks => {
                if self.marker == Marker::Absent {
                    world.marker = Marker::Moving;
                }
                if self.marker == Marker::Done { Participant::Finished } else { Participant::Rewrites }
            }
            Participant::Rewrites => Participant::Confirms(self.znode),
            Participant::Confirms(read) if read.0 == self.znode.0 => {
                world.znode.0 += 1;
                Participant::Copies(read.1)
            }
            Participant::Confirms(_) => Participant::Rewrites,
            Participant::Copies(holder) => {
                world.topic = Some(self.topic.unwrap_or(holder));
                Participant::Finishes
            }
            Participant::Finishes => {
                world.marker = Marker::Done;
                Participant::Finished
            }
            Participant::Holds | Participant::Refused | Participant::Finished => return None,
        };
        world.participants[at] = next;
        Some(world)
    }

    fn check(&self) -> Result<(), String> {
        let holders: Vec<Node> = (0..2).filter(|at| self.participants[*at] == Participant::Holds).collect();
        if holders.len() > 1 {
            return Err(format!("the lock is held twice: {self:?}"));
        }
        if let (Marker::Done, Some(holder)) = (self.marker, holders.first())
            && self.topic.flatten() != Some(*holder)
        {
            return Err(format!("the lock was lost: {self:?}"));
        }
        Ok(())
    }
}

/// Tries all orders. Returns how many different worlds there are.
fn try_all(first: First) -> Result<usize, String> {
    let participants = vec![Participant::Asks, Participant::Asks, Participant::Marks, Participant::Marks];
    let start = World { znode: (0, None), marker: Marker::Absent, topic: None, participants };
    let (mut seen, mut open) = (HashSet::from([start.clone()]), vec![start]);
    while let Some(world) = open.pop() {
        world.check()?;
        for next in (0..world.participants.len()).filter_map(|at| world.after(at, first)) {
            // Each rewrite changes the version, so a bound keeps the number of worlds finite.
            if next.znode.0 < 8 && seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    Ok(seen.len())
}

#[test]
fn the_lock_is_never_held_twice_nor_lost_while_the_documents_move() {
    let worlds = try_all(First::Document).unwrap_or_else(|broken| panic!("{broken}"));
    assert!(worlds > 500, "only {worlds} worlds");
}

#[test]
fn a_node_that_reads_the_marker_first_would_break_this() {
    assert!(try_all(First::Marker).is_err());
}

/// The restart token, which is not copied, while the documents move. Each token is a new znode, so there is no version
/// to write on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct TokenWorld {
    marker: Marker,
    /// The holder of the token in ZooKeeper, and in the topic.
    znode: Option<Node>,
    topic: Option<Node>,
    participants: Vec<Taker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Taker {
    /// A node that acquires the token.
    Asks,
    Creates,
    /// It has created the znode, and reads the marker again.
    Checks,
    Removes,
    AsksTopic,
    Holds,
    Refused,
    /// A node that moves the documents.
    Marks,
    Looks,
    Finished,
}

impl TokenWorld {
    /// The world after the next request of participant `at`; `None` if it has ended. `checks` is the rule that is
    /// tested.
    fn after(&self, at: Node, checks: bool) -> Option<TokenWorld> {
        let mut world = self.clone();
        let next = match (self.participants[at], self.marker) {
            (Taker::Asks, Marker::Absent) => Taker::Creates,
            (Taker::Asks, Marker::Moving) => Taker::Asks,
            (Taker::Asks, Marker::Done) => Taker::AsksTopic,
            (Taker::Creates, _) if self.znode.is_some() => Taker::Refused,
            (Taker::Creates, _) => {
                world.znode = Some(at);
                if checks { Taker::Checks } else { Taker::Holds }
            }
            (Taker::Checks, Marker::Absent) => Taker::Holds,
            (Taker::Checks, Marker::Moving | Marker::Done) => Taker::Removes,
            (Taker::Removes, _) => {
                world.znode = None;
                Taker::Asks
            }
            (Taker::AsksTopic, _) if self.topic.is_some() => Taker::Refused,
            (Taker::AsksTopic, _) => {
                world.topic = Some(at);
                Taker::Holds
            }
            (Taker::Marks, _) => {
                world.marker = Marker::Moving;
                Taker::Looks
            }
            // The move waits until the token is released.
            (Taker::Looks, _) if self.znode.is_some() => Taker::Looks,
            (Taker::Looks, _) => {
                world.marker = Marker::Done;
                Taker::Finished
            }
            (Taker::Holds | Taker::Refused | Taker::Finished, _) => return None,
        };
        world.participants[at] = next;
        Some(world)
    }
}

/// Tries all orders. Returns whether two nodes can hold the token at the same time.
fn token_is_held_twice(checks: bool) -> bool {
    let participants = vec![Taker::Asks, Taker::Asks, Taker::Marks];
    let start = TokenWorld { marker: Marker::Absent, znode: None, topic: None, participants };
    let (mut seen, mut open) = (HashSet::from([start.clone()]), vec![start]);
    while let Some(world) = open.pop() {
        if world.participants.iter().filter(|taker| **taker == Taker::Holds).count() > 1 {
            return true;
        }
        let next = (0..world.participants.len()).filter_map(|at| world.after(at, checks));
        open.extend(next.filter(|next| seen.insert(next.clone())));
    }
    false
}

#[test]
fn the_restart_token_is_never_held_twice_while_the_documents_move() {
    assert!(!token_is_held_twice(true));
    assert!(token_is_held_twice(false), "a node that does not check again would break this");
}
