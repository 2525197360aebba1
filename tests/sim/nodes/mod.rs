//! The world of whole nodes: the real `Node` of one to six machines, with all of its automatic actions.
//!
//! | folder | has |
//! | --- | --- |
//! | `hardware` | what the disks hold, and their size, speed and dirty pages |
//! | `kafka` | the quorum, the brokers, replication, retention, and producers with quotas |
//! | `program` | what executes the outputs of a node, its start guard, and `recover`. All decisions are the real ones |
//! | `families` | schedules by seed: emergencies, and ordinary days |
//! | `stories` | the tests: schedules that are written out, and the invariants over many seeds |
//! | `twins` | the comparison of each schedule with the same one in which the actions only report |
//!
//! `invariants` has the sentences that must hold, and `reach` their exceptions. `KAFKA_NODE_SIM_TRACE=n` prints the
//! events of every world with that seed.
//!
//! Not simulated: a network partition that is partial or spares the clients, changes that a broker has copied before they were committed,
//! consumers, compaction, a processor or memory that runs out, a log directory that goes offline alone, and the commands
//! of `apply`, `upgrade` and `disks rescue`. Of `recover`: a rebuild, copies of truncated records, an interrupted
//! installation, and a node that returns after the command has acted without it.

mod families;
mod hardware;
mod healing;
mod kafka;
mod operator;
mod program;
mod reach;
mod removals;
mod schedule;
mod steps;
mod stories;
mod twins;
mod words;
mod world;
