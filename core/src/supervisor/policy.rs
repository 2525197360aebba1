//! The settings that `runtime` passes to a new supervisor, and the supervisor's fixed time limits and thresholds, each
//! with its reason.

use std::time::Duration;

use crate::config::{Config, Gate};
use crate::model::{Automatic, BrokerId, Modes, Moment, NodeName, ReadinessLevel, Role, Roles, RunId};

use super::poll_timer::next_aligned;

/// What a supervisor knows of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The services of this node.
    pub roles: Roles,
    /// Its broker and its controller share one JVM.
    pub combined: bool,
    /// This node's broker id.
    pub broker: BrokerId,
    /// `host:port` on which other brokers, including the controller, connect to this broker.
    pub advertised: String,
    /// What this cluster's quorum consists of: ZooKeeper servers, or KRaft controllers.
    pub quorum: Role,
    /// The quorum member that this node runs besides `quorum` while the cluster migrates from ZooKeeper to KRaft. The
    /// broker does not need it.
    pub other_member: Option<Role>,
    /// Every other voting member of the quorum, in the configuration's order.
    pub peers: Vec<NodeName>,
    /// The quorum is dynamic, so it may have voters that the configuration lacks.
    pub dynamic: bool,
    /// When the node counts as ready.
    pub level: ReadinessLevel,
    /// Time between probes of a service that is ready.
    pub probe_interval: Duration,
    /// A service that does not respond for this long is no longer ready; if it makes no progress either, it is hung.
    pub hang_after: Duration,
    /// A hung service that has been of no use for this long is restarted even if the cluster cannot replace it.
    pub slow_after: Duration,
    /// A broker that does no work and leaves a probe unanswered for this long loses its leaderships.
    pub fence_after: Duration,
    /// A disk that completes no write for this long is stalled.
    pub stalled_after: Duration,
    /// The automatic actions that their own key has switched off.
    pub modes: Modes,
    /// How often each kind of automatic action on a running JVM may happen within `budget_period`; at least 1.
    pub budget: u32,
    pub budget_period: Duration,
    /// Kafka's time from SIGTERM to SIGKILL, extended while its stop progresses.
    pub grace: Duration,
    /// Which stops wait until the cluster can do without this node.
    pub gate: Gate,
    /// How long such a stop waits at most.
    pub gate_limit: Duration,
    /// How long a stop waits at most before SIGTERM if the machine powers off.
    pub power_off_limit: Duration,
    /// How long the node must be healthy before it releases the cluster's lock.
    pub settle: Duration,
    /// The operator has chosen `settle`, so no step of a rolling restart is watched for less.
    pub is_settle_set: bool,
    /// Every other node, in the configuration's order.
    pub others: Vec<NodeName>,
    /// The nodes that have no ZooKeeper server.
    pub without_server: Vec<NodeName>,
    /// How long the sessions of the broker's last run are renewed, because it should lead after a power cut.
    pub renews_for: Option<Duration>,
    /// The nodes with `leaves`.
    pub leaving: Vec<NodeName>,
    /// How long an election of ZooKeeper may last before this node's server stays down for [`ELECTION_PAUSE`]; `None`
    /// unless the members change.
    pub election_turn: Option<Duration>,
    /// The id of the first run; later runs count up from it.
    pub first_run: RunId,
}

/// Backoff before a restart, by the number of short-lived runs in a row (as in fdbmonitor).
pub const BACKOFF: [Duration; 8] = [
    Duration::ZERO,
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
    Duration::from_secs(16),
    Duration::from_secs(32),
    BACKOFF_CAP,
];
/// The longest backoff; also used after a failure that a restart cannot fix.
pub const BACKOFF_CAP: Duration = Duration::from_secs(60);
/// A service that was ready for this long restarts without backoff. Backoff is for services that crash before they are
/// ready, or soon after.
pub const BACKOFF_RESET: Duration = Duration::from_secs(10);
/// Backoff varies randomly by up to this many percent either way, so that nodes do not restart at the same time.
pub const JITTER_PERCENT: u64 = 10;

/// Time between probes of a service that is not ready yet: short, because it adds to the startup time.
pub const EAGER_INTERVAL: Duration = Duration::from_millis(100);
/// After this long without being ready, a service is probed only every [`PATIENT_INTERVAL`].
pub const EAGER_FOR: Duration = Duration::from_secs(15);
/// Time between probes of a service that takes long to become ready.
pub const PATIENT_INTERVAL: Duration = Duration::from_millis(500);
/// Time between checks of what blocks a start.
pub const WAIT_INTERVAL: Duration = Duration::from_secs(1);
/// Time between polls of the other quorum members while this node has no quorum.
pub const ENSEMBLE_INTERVAL: Duration = Duration::from_secs(2);
/// A preflight check is valid for this long; a later start repeats it.
pub const PREFLIGHT_VALID: Duration = Duration::from_secs(30);
/// Time between reads of the ISRs once the broker is in sync. Before that, they are read at the probe interval.
pub const IN_SYNC_INTERVAL: Duration = Duration::from_secs(10);
/// How long the controller may take to send the cluster's metadata to a newly registered broker. It needs less than a
/// second, unless it cannot connect to the broker.
pub const LISTED_WITHIN: Duration = Duration::from_secs(5);
/// Time between polls of the progress of a start or stop.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// If the registration could not be read for this long (while there is a quorum), the broker starts anyway: it refuses
/// a second registration itself, so the worst case is one exit with code 1.
pub const REGISTRATION_PATIENCE: Duration = Duration::from_secs(60);
/// A registration seen for this long was not left behind by a crashed broker: Kafka 2.6's session timeout is 18 s, and
/// the largest that a ZooKeeper with tickTime 2000 grants is 40 s.
pub const REGISTRATION_TAKEN_AFTER: Duration = Duration::from_secs(60);
/// How long Kafka waits for this node's own ZooKeeper while other servers are already serving.
pub const LOCAL_QUORUM_PATIENCE: Duration = Duration::from_secs(60);

/// How long a broker may take to exit after it has closed its logs: stopping its quotas takes 2.4 s. If its ZooKeeper
/// session expires at that very moment, Kafka 2.6 waits forever for its own controller, which has already stopped
/// (`ZooKeeperClient.close`).
pub const CLOSED_GRACE: Duration = Duration::from_secs(5);
/// A broker that is starting delays a stop. After this long without progress the broker gets SIGTERM.
pub const DEFER_PATIENCE: Duration = Duration::from_secs(30);
/// If a stop progressed within this time when its grace period ends, it gets [`PROLONG_BY`] more.
pub const PROLONG_IF_WITHIN: Duration = Duration::from_secs(15);
/// How much the grace period is extended at a time.
pub const PROLONG_BY: Duration = Duration::from_secs(30);
/// A stop gets this many grace periods in a row in which it neither moves data nor flushes.
pub const DATALESS_GRACES: u32 = 3;
/// A stop that waits for a disk gets at least this long, however short `[stop] grace` is.
pub const DISK_PATIENCE: Duration = Duration::from_secs(60);
/// A stop that has moved no data for this long is killed, even if it seems to flush or its counters cannot be read: a
/// thread that waits for a dead file server wakes up too.
pub const FLUSH_LIMIT: Duration = Duration::from_secs(3600);
/// A broker may serve for at least this long after SIGTERM: three times Kafka's longest wait for its controllers.
pub const SERVING_PATIENCE: Duration = Duration::from_secs(900);
/// ZooKeeper's time from SIGTERM to SIGKILL, or `[stop] grace` if that is shorter. ZooKeeper has no shutdown hook and
/// exits at once, but flushing to a slow disk may take this long.
pub const ZOOKEEPER_GRACE: Duration = Duration::from_secs(30);
/// A broker that stops without a quorum hangs. The supervisor helps it to exit after this long if too few quorum
/// members respond to elect a leader, and after [`QUORUMLESS`] if they could elect one.
pub const STOP_QUORUMLESS: Duration = Duration::from_secs(3);
/// If a ZooKeeper server has not been serving for this long, the cluster does without it: a start and an election take
/// 2 to 5 s.
pub const QUORUMLESS: Duration = Duration::from_secs(15);
/// An election has failed at least once if a server has been idle in it for ZooKeeper's `initLimit` and this margin.
const ELECTION_MARGIN: Duration = Duration::from_secs(5);
/// The most time that snapshots add to an election: an election that keeps failing may write one in each round.
pub const SLOW_ELECTION: Duration = Duration::from_secs(300);
/// How long a ZooKeeper server stays down so that the others can elect a leader: two of their attempts.
pub const ELECTION_PAUSE: Duration = Duration::from_secs(10);
/// The time between the turns of two servers: the pause, a stop and a start.
const ELECTION_TURN: Duration = Duration::from_secs(15);
/// Time between queries whether the machine goes down, while the node stops. Each one runs `systemctl`.
pub const SHUTDOWN_INTERVAL: Duration = Duration::from_secs(3);
/// SIGKILL is repeated after this long: a process in an uninterruptible wait exits only when the wait ends. A
/// stop of the node then goes on without it.
pub const KILL_AGAIN: Duration = Duration::from_secs(30);

/// A registration that is read this soon after a broker opened its listener is the broker's own, whatever its output
/// says: the broker registered before that, and ZooKeeper expires no session sooner (two ticks). A registration that is
/// read later may belong to another broker with the same id.
pub const SESSION_PROOF: Duration = Duration::from_secs(4);
/// Time between attempts to close the session of a dead run. During the first [`FENCE_EAGER`] they are five times as
/// frequent.
pub const FENCE_AGAIN: Duration = Duration::from_secs(1);
/// See [`FENCE_AGAIN`].
pub const FENCE_EAGER: Duration = Duration::from_secs(3);
/// How long the session from before a power cut is renewed. It then expires this much later than those of absent nodes.
/// Kafka 4 looks for expired sessions eight times in a timeout, and fences those of one look in any order.
pub const RENEW_FOR: Duration = Duration::from_secs(2);
/// By then the renewed session has expired, also with Kafka's default for `broker.session.timeout.ms`.
pub const LEFT_OPEN_FOR: Duration = Duration::from_secs(9);
/// How long a stop waits at most until the registration of a crashed broker is removed: the quorum may be gone.
pub const FENCE_AT_STOP: Duration = Duration::from_secs(5);

/// The counters of a JVM are polled once a probe has waited for this long. A loaded broker needs a tenth of it.
pub const LOOK_AFTER: Duration = Duration::from_secs(1);
/// A silent broker must have done no work for this long before it is fenced: two polls of its counters.
pub const PAUSE_PROOF: Duration = Duration::from_millis(1900);
/// A JVM whose threads were stopped for this share of the time, in percent, counts as paused.
pub const PAUSED_PERCENT: u32 = 80;
/// The result of the failover check is valid for this long.
pub const FAILOVER_FRESH: Duration = Duration::from_secs(5);
/// The failover check is repeated after this long at first, and then after twice the last pause, up to
/// [`FAILOVER_AGAIN_CAP`]: each check starts a process and reads all partitions.
pub const FAILOVER_AGAIN: Duration = Duration::from_secs(2);
/// See [`FAILOVER_AGAIN`].
pub const FAILOVER_AGAIN_CAP: Duration = Duration::from_secs(30);
/// A broker whose disk is still stalled this long after it was fenced is fenced again, if it is back in an ISR.
pub const STALLED_AGAIN: Duration = Duration::from_secs(20);
/// How long one `Action::KeepFenced` lasts.
pub const KEEP_FENCED: Duration = Duration::from_secs(2);
/// How long a stalled KRaft broker is kept fenced at most: ten times the default of `replica.lag.time.max.ms`.
pub const KEEP_FENCED_LIMIT: Duration = Duration::from_secs(300);
/// Time between polls of the data directories while a write is pending.
pub const DISK_AGAIN: Duration = Duration::from_millis(250);
/// Time between rounds of probes of the other nodes' machines.
pub const MACHINE_INTERVAL: Duration = Duration::from_secs(1);
/// Replaces [`MACHINE_INTERVAL`] on a KRaft node that fences no other, where the probes only serve the status.
pub const KRAFT_MACHINE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a probe waits for another machine's kernel, and the least time between two rounds.
pub const MACHINE_LIMIT: Duration = Duration::from_millis(800);
/// The most machines in a round: a node opens at most ten connections a second, whatever the size of the cluster.
pub const MACHINES_A_ROUND: usize = 8;
/// After this many probes without a reply, a machine counts as silent: one or two lost packets do not matter.
pub const MACHINE_LOOKS: u32 = 3;
/// The time that a supervisor has to answer a challenge, if its node runs a ZooKeeper server. It needs milliseconds.
pub const ANSWER_LIMIT: Duration = Duration::from_millis(1500);
/// The same for other nodes. Their server may be beyond the same broken link, and they try another one after 3 s.
pub const ANSWER_LIMIT_REMOTE: Duration = Duration::from_secs(3);
/// The least time between two challenges by this node, and between two requests for the brokers' fetches.
pub const CHALLENGE_INTERVAL: Duration = Duration::from_millis(250);
/// If ZooKeeper takes longer for a challenge, it may be too slow for the answer too.
pub const CHALLENGE_PROMPT: Duration = Duration::from_millis(500);
/// Time between checks whether a silent machine that is not fenced still has a presence.
pub const CHALLENGE_AGAIN: Duration = Duration::from_secs(10);
/// A missed probe or an unanswered challenge that is older than this says nothing about the present.
pub const OUTAGE_FRESH: Duration = Duration::from_secs(2);
/// A machine that went missing this long ago is not fenced: ZooKeeper grants no longer session with tickTime 2000.
pub const OUTAGE_LIMIT: Duration = Duration::from_secs(40);
/// A KRaft broker on a silent machine is fenced if it has fetched no metadata for this long: enough to find a newly
/// elected controller after one request that has timed out.
pub const FETCH_SILENCE: Duration = Duration::from_secs(3);
/// How long a machine with a voter gets to appear at a newly elected controller, if its kernel has been silent for
/// [`FETCH_SILENCE`].
pub const VOTER_SILENCE: Duration = Duration::from_millis(400);
/// A broker or controller that works fetches metadata twice a second, and so certainly within this time.
pub const FETCHES_WITHIN: Duration = Duration::from_millis(1500);
/// A report of the active controller that took longer says nothing about the present.
pub const REPORT_FRESH: Duration = Duration::from_secs(1);
/// In a large cluster [`WITNESS_INTERVAL`] grows by this much for each node, so that a node reads 25 presences a
/// second.
pub const WITNESS_SPACING: Duration = Duration::from_millis(40);
/// Time between reads of the other nodes' reports while this node waits for them to confirm that a machine is dead.
pub const WITNESS_INTERVAL: Duration = Duration::from_millis(300);

/// Time between polls of the counters of a JVM that responds: garbage collection may be taking most of its time.
pub const HEALTH_INTERVAL: Duration = Duration::from_secs(10);
/// A JVM that does not respond counts as idle if no poll showed progress for this long.
pub const IDLE_PROOF: Duration = Duration::from_secs(5);
/// Counters older than this say nothing about the present: a silent JVM is polled three times in this period.
pub const LOOK_FRESH: Duration = Duration::from_secs(3);
/// The supervisor's own loop counts as late from this delay on: shorter delays are normal on a busy machine.
pub const LATE_TOLERANCE: Duration = Duration::from_millis(500);
/// Garbage collection pauses, less the credit for running time, above which a JVM is hung (jvmquake's default).
pub const COLLECTING_LIMIT: Duration = Duration::from_secs(30);
/// This many seconds of running time cancel one second of garbage collection pauses (jvmquake's default).
pub const COLLECTING_WEIGHT: u32 = 5;
/// A heap that is this full after a collection, in percent, is too small for its contents. If the heap has free space,
/// the pauses come from forced collections and are no reason to restart the JVM.
pub const HEAP_FULL_PERCENT: u64 = 85;
/// Time between the thread dump and the signal that stops the JVM.
pub const DUMP_TIME: Duration = Duration::from_secs(2);
/// An answer about the restart token is ignored if its request is older than this. The session that holds the token
/// survives longer without contact: 10 s.
pub const TOKEN_FRESH: Duration = Duration::from_secs(2);
/// Time between attempts to acquire the restart token.
pub const TOKEN_AGAIN: Duration = Duration::from_secs(2);
/// With KRaft the restart token expires after 11 minutes, so its holder renews it after this long.
pub const TOKEN_RENEW: Duration = Duration::from_secs(120);
/// The restart token is released if the restarted service has come no closer to being in sync for this long.
pub const TOKEN_LIMIT: Duration = Duration::from_secs(600);

/// Time between checks whether a controller that is only an observer can become a voter.
pub const VOTE_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a change of the voters has, and the pause after one that failed.
pub const VOTE_LIMIT: Duration = Duration::from_secs(30);
/// Time between reads of the documents that the supervisors of the cluster share.
pub const SHARED_INTERVAL: Duration = Duration::from_secs(5);
/// Replaces [`SHARED_INTERVAL`] in KRaft mode, where the documents are in a Kafka topic and each read writes to it.
/// While another node holds the lock, or after a failed read, the interval is [`LOCK_AGAIN`], because a change is
/// likely soon.
pub const TOPIC_INTERVAL: Duration = Duration::from_secs(10);
/// If a node has not read the documents for longer, the cluster may have stopped and started meanwhile. This leaves room
/// for one lost reply after a [`TOPIC_INTERVAL`].
pub const ORDER_FRESH: Duration = Duration::from_secs(30);
/// Replaces [`LOCK_AGAIN`] after a failed read, for [`JOINED_FOR`] after a broker has joined: within that time the topic
/// is created or gets its leaders.
pub(super) const JOINED_INTERVAL: Duration = Duration::from_millis(250);
pub(super) const JOINED_FOR: Duration = Duration::from_secs(5);
/// Replaces [`TOPIC_INTERVAL`] while the epoch of another node's broker is unknown, for [`EPOCHS_WITHIN`] after a broker
/// has joined. Without that epoch, this node cannot fence the other one.
pub(super) const EPOCH_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const EPOCHS_WITHIN: Duration = Duration::from_secs(30);
/// Time between safety checks after a denial: each check starts a process and reads the state of the whole cluster.
pub const SAFETY_INTERVAL: Duration = Duration::from_secs(5);
/// Time between attempts to acquire or release the cluster's lock, or to write to a rolling restart.
pub const LOCK_AGAIN: Duration = Duration::from_secs(3);
/// Time from the order to reboot, or to restart in place, to the exit of this supervisor.
pub const REBOOT_PATIENCE: Duration = Duration::from_secs(180);
/// A node has failed its step in a rolling restart if it is not healthy, and its log recovery or catch-up has made no
/// progress for this long.
pub const RETURN_LIMIT: Duration = Duration::from_secs(1800);

/// Storage traffic that counts as progress of a start or stop, in bytes since the last poll that was evaluated.
pub const PROGRESS_BYTES: u64 = 64 * 1024;
/// A start with changed settings has failed if it has done nothing for this long. An old registration expires sooner.
pub const START_STALLS_AFTER: Duration = Duration::from_secs(90);
/// Each poll at which such a start works takes this much from that time.
pub const BUSY_OUTWEIGHS: Duration = Duration::from_secs(5);
/// A JVM that is ready with changed settings may still go back for this long: a heap fills when the clients return.
pub const PROBATION: Duration = Duration::from_secs(600);
/// From this CPU use on, in percent of one core, a JVM does more than its routine.
pub const LABOUR_CPU_PERCENT: u32 = 25;
/// An unregistered broker that works, or that no other can replace, has this multiple of `slow_after`. It serves no
/// client meanwhile, and one that never registers again may still copy records.
pub const UNREGISTERED_PATIENCE: u32 = 5;
/// Without its counters nothing shows whether a JVM's heap is full, so a silent one may collect garbage for this long.
pub const BLIND_COLLECTING_LIMIT: Duration = Duration::from_secs(300);
/// CPU use that counts as progress, in percent of one core since the last poll: reconnecting to a lost quorum takes
/// about 1 %.
pub const PROGRESS_CPU_PERCENT: u32 = 5;

impl Policy {
    /// The policy for this node, from its configuration.
    pub fn from_config(config: &Config, first_run: RunId) -> Policy {
        let this = config.this_node();
        let quorum = config.quorum();
        let between_brokers = this.listeners.iter().find(|listener| listener.between_brokers);
        Policy {
            roles: this.roles,
            combined: this.is_combined(),
            broker: this.broker,
            advertised: between_brokers.map(|listener| listener.advertised.to_string()).unwrap_or_default(),
            quorum,
            other_member: config.other_member().map(Config::quorum),
            peers: config.other_voters().map(|server| server.name.clone()).collect(),
            dynamic: config.is_dynamic(quorum),
            level: config.readiness,
            probe_interval: config.watchdog.probe_interval,
            hang_after: config.watchdog.hang_after,
            slow_after: config.watchdog.slow_after,
            fence_after: config.watchdog.fence_after,
            stalled_after: config.watchdog.stalled_after,
            modes: modes(config),
            budget: config.watchdog.budget,
            budget_period: config.watchdog.budget_period,
            grace: config.stop.grace,
            gate: config.stop.gate,
            gate_limit: config.stop.gate_limit,
            power_off_limit: config.stop.power_off_limit,
            settle: config.reboot.settle,
            is_settle_set: config.reboot.is_settle_set,
            others: config.nodes.iter().map(|node| node.name.clone()).filter(|name| *name != this.name).collect(),
            without_server: config.nodes.iter().filter(|it| !it.roles.zookeeper).map(|it| it.name.clone()).collect(),
            renews_for: None,
            leaving: config.nodes.iter().filter(|node| node.leaves).map(|node| node.name.clone()).collect(),
            election_turn: config
                .rank_in_change()
                .map(|rank| config.init_limit() + ELECTION_MARGIN + ELECTION_TURN * rank),
            first_run,
        }
    }

    /// Whether this node may fence the broker of a dead machine in a KRaft cluster: it has one of several controllers.
    pub(super) fn judges_fetches(&self) -> bool {
        self.quorum == Role::Controller && self.roles.controller && !self.peers.is_empty()
    }

    /// When to probe a JVM next. `unready_since` is `None` if it is ready.
    pub(super) fn next_probe(&self, now: Moment, unready_since: Option<Moment>) -> Moment {
        match unready_since {
            None => next_aligned(now, self.probe_interval),
            // Short, because the interval adds to the startup time.
            Some(since) if now.since(since) < EAGER_FOR => now + EAGER_INTERVAL.min(self.probe_interval),
            Some(_) => now + PATIENT_INTERVAL.min(self.probe_interval),
        }
    }

    /// ZooKeeper's time from SIGTERM to SIGKILL.
    pub fn zookeeper_grace(&self) -> Duration {
        self.grace.min(ZOOKEEPER_GRACE)
    }
}

fn modes(config: &Config) -> Modes {
    let mut modes = Modes::default();
    Automatic::ALL
        .into_iter()
        .filter(|it| config.why_only_reports(*it).is_some())
        .for_each(|it| modes.set_to_report(it));
    modes
}
