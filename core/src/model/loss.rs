//! The ways in which a broker loses records, each with its code, sentence and remedy. A loss is an event, not a reason
//! to wait: it keeps no node from being ready or safe to stop.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossKind {
    /// A follower has truncated its log below its high watermark.
    Truncated,
    /// The broker starts without the records of a partition that has no other replica.
    OnlyReplica,
    /// The broker starts without the records of a partition, because the operator has overridden the guard.
    Overridden,
    /// A power cut has taken the page cache of all in-sync replicas.
    Unwritten,
    /// A log recovery has emptied a segment. It shares its code with [`LossKind::OnlyReplica`].
    Emptied,
}

impl LossKind {
    pub const ALL: [LossKind; 5] =
        [LossKind::Truncated, LossKind::OnlyReplica, LossKind::Overridden, LossKind::Unwritten, LossKind::Emptied];

    pub fn code(self) -> &'static str {
        match self {
            LossKind::Truncated => "records-truncated",
            LossKind::OnlyReplica | LossKind::Emptied => "records-lost",
            LossKind::Overridden => "records-abandoned",
            LossKind::Unwritten => "records-unwritten",
        }
    }

    /// What happened. The partitions follow it.
    pub fn cause(self) -> &'static str {
        match self {
            LossKind::Truncated => "the broker truncated acknowledged records, because the leader did not have them",
            LossKind::OnlyReplica => "the broker started without its records, and no other replica has them",
            LossKind::Overridden => {
                "the broker started without its records, because an operator overrode the guard; other replicas \
                 truncate theirs if it becomes the leader"
            }
            LossKind::Unwritten => "a power cut or a reset may have hit all in-sync replicas",
            LossKind::Emptied => "Kafka emptied a segment in its log recovery, after an I/O error or an invalid offset",
        }
    }

    pub fn remedy(self) -> &'static str {
        match self {
            LossKind::Truncated => {
                "if a stopped broker has a replica, copy its directories of these partitions before it starts; \
                 otherwise produce the records again; check the offsets of the consumer groups"
            }
            LossKind::OnlyReplica => {
                "keep the old disk if it can still be read; otherwise produce the records again; check the offsets of \
                 the consumer groups"
            }
            LossKind::Overridden => {
                "if a stopped broker has a replica, copy its directories of these partitions before it starts; check \
                 the offsets of the consumer groups"
            }
            LossKind::Unwritten => {
                "produce the records from that time until the cut again, which kafka-node history has for each cut; check \
                 the offsets of the consumer groups"
            }
            LossKind::Emptied => {
                "check the free space and the errors of that disk; the records return only if the leader is another \
                 replica that has them; otherwise produce them again, and check the offsets of the consumer groups"
            }
        }
    }
}
