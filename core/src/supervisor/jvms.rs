//! The JVMs of a node, and which of them has which role.
//!
//! Every role belongs to exactly one entry. The entry for a role that the node does not have is permanently down.

use std::ops::{Index, IndexMut};

use crate::model::{Moment, Role, Roles};

use super::event::FoundRuns;
use super::service::{Context, Service};

#[derive(Debug)]
pub(super) struct Jvms {
    /// In the order of their start.
    list: Vec<Service>,
    /// The role of the quorum members that the broker uses.
    quorum: Role,
}

impl Jvms {
    pub(super) fn new(now: Moment, past: &FoundRuns, out: &mut Context) -> Jvms {
        let mut jvms = Jvms { list: Vec::new(), quorum: out.policy.quorum };
        let (member, other) = (Roles::only(jvms.quorum), Roles::only(jvms.other_quorum()));
        let roles = if out.policy.combined {
            vec![other, Roles::COMBINED]
        } else {
            vec![member, other, Roles::only(Role::Kafka)]
        };
        jvms.list.extend(roles.into_iter().map(|roles| Service::new(roles, now, past, out)));
        jvms
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Service> {
        self.list.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Service> {
        self.list.iter_mut()
    }

    /// The JVMs without a broker.
    pub(super) fn members_mut(&mut self) -> impl Iterator<Item = &mut Service> {
        self.iter_mut().filter(|service| !service.roles.kafka)
    }

    pub(super) fn broker(&self) -> &Service {
        &self[Role::Kafka]
    }

    pub(super) fn broker_mut(&mut self) -> &mut Service {
        &mut self[Role::Kafka]
    }

    /// The member of the quorum that the broker uses: a ZooKeeper server or a controller. On a combined node it
    /// is the broker's JVM, so only [`Service::is_in_quorum`] tells whether the member serves.
    pub(super) fn member(&self) -> &Service {
        &self[self.quorum]
    }

    pub(super) fn member_mut(&mut self) -> &mut Service {
        let quorum = self.quorum;
        &mut self[quorum]
    }

    pub(super) fn quorum(&self) -> Role {
        self.quorum
    }

    /// The role of the second quorum member, which a node runs only during a migration to KRaft. No JVM of this node
    /// waits for it.
    pub(super) fn other_quorum(&self) -> Role {
        if self.quorum == Role::ZooKeeper { Role::Controller } else { Role::ZooKeeper }
    }

    fn position(&self, role: Role) -> usize {
        self.list.iter().position(|service| service.roles.has(role)).unwrap_or_default()
    }
}

impl Index<Role> for Jvms {
    type Output = Service;

    fn index(&self, role: Role) -> &Service {
        &self.list[self.position(role)]
    }
}

impl IndexMut<Role> for Jvms {
    fn index_mut(&mut self, role: Role) -> &mut Service {
        let position = self.position(role);
        &mut self.list[position]
    }
}
