//! Finds the controllers of a KRaft cluster, and whether its quorum is static or dynamic. `nodes` calls it.
//!
//! A dynamic quorum ignores `controller.quorum.voters`, so the metadata log takes precedence over the properties. If
//! neither has the id of a controller, its `[[node]]` gets none: only `--join` makes such a file valid.

use crate::model::Role;

use super::broker::{host_and_port, is_wildcard};
use super::controller::{LISTENERS, NAMES};
use super::draft::UNKNOWN_ID;
use super::nodes::{ImportError, Member, import_error, ports};
use super::{FileContent, Found, Import, NoteKind, Service, Voter};

pub const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

impl Found {
    /// The first file that has a value for `key`, and that value.
    fn first(&self, key: &str) -> Option<(&FileContent, &str)> {
        let mut all = self.services.iter().filter_map(|it| Some((&it.text, it.properties.get(key)?.as_str())));
        all.find(|(_, value)| !value.is_empty())
    }

    /// The voters in the metadata log, if it has any. The log of a controller is at least as recent as a broker's.
    fn logged_voters(&self) -> Option<Vec<Member>> {
        let mut logs = self.controller().into_iter().chain(&self.services).filter_map(|it| it.voters.as_ref());
        let name = self.first(NAMES).map_or("", |(_, name)| name);
        let members = logs.find(|voters| !voters.is_empty())?.iter().map(|Voter { id, endpoints }| {
            let (_, host, port) = endpoints.iter().min_by_key(|(listener, ..)| !listener.eq_ignore_ascii_case(name))?;
            Some(Member::controller(&format!("{id}@{host}:{port}"), (*id).into(), (host, *port)))
        });
        let mut members: Vec<Member> = members.collect::<Option<_>>()?;
        members.sort_by_key(|member| member.id);
        Some(members)
    }

    /// Gives this node's controller its id among the bootstrap servers, or adds it to them.
    fn find_own(&self, members: &mut Vec<Member>, id: i64, controller: &Service) {
        let own = LISTENERS.iter().rev().filter_map(|key| controller.controller_endpoint(key));
        let own: Vec<&str> = own.map(|(host, _)| host).filter(|host| !is_wildcard(host)).collect();
        // Several nodes on one machine differ only in their listeners.
        let by_listener = members.iter().position(|member| own.iter().any(|host| self.same_host(host, &member.host)));
        let index = by_listener.or_else(|| members.iter().position(|member| self.is_here(&member.host)));
        match index.and_then(|index| members.get_mut(index)) {
            Some(member) => member.id = id,
            None => {
                let host = own.first().copied().or(self.host_names.first().map(String::as_str)).unwrap_or_default();
                let port = members.first().map_or(0, |member| member.ports.0);
                members.push(Member::controller(host, id, (host, port)));
            }
        }
    }
}

impl Import<'_> {
    /// Returns the controllers, and the index of this node's controller if it has one.
    pub(super) fn controllers(&mut self, cluster: Option<String>) -> Result<(Vec<Member>, Option<usize>), ImportError> {
        let found = self.found;
        if let (Some(combined), Some(other)) = (found.combined(), found.service(Role::Controller)) {
            let what = format!("two controllers on one machine, in {} and {}", combined.text.path, other.text.path);
            return import_error(what, "a node can have only one: choose it with --pid, or remove the other unit");
        }
        self.controller_listener()?;
        let own_id = found.controller().map_or(Ok(None), |controller| found.service_id(controller.jvm.role))?;
        let (members, dynamic) = self.voters(own_id)?;
        self.draft.set("controller.port", ports(&members)?.0.0);
        self.draft.set("controller.combined", found.combined().is_some());
        let own_index = members.iter().position(|member| Some(member.id) == own_id);
        if let Some(controller) = found.controller().filter(|_| own_index.is_none()) {
            let why = match dynamic {
                Some(_) => {
                    "this controller is not a voter of the dynamic quorum: add it with kafka-metadata-quorum.sh add-controller, and import again"
                }
                None => {
                    "controller.quorum.voters does not list this controller, so Kafka cannot start: correct node.id or the list"
                }
            };
            return import_error(controller.text.line("node.id"), why);
        }
        if let Some(source) = dynamic {
            self.draft.set("controller.quorum", "dynamic");
            let why = "[controller] quorum; if a controller gets a new disk, kafka-node makes it a voter again";
            self.note(NoteKind::Taken, "", format!("the quorum is dynamic, according to {source}"), why);
        }
        match cluster {
            Some(id) => self.draft.set("cluster.id", id),
            None => self.refuse(
                "no meta.properties in log.dirs has a cluster.id",
                "Kafka cannot start without a cluster id: check that log.dirs is correct and mounted; if this node is new, run kafka-storage.sh format",
            ),
        }
        Ok((members, own_index))
    }

    /// Returns the voters; and, if the quorum is dynamic, what shows that.
    fn voters(&mut self, own_id: Option<i64>) -> Result<(Vec<Member>, Option<&'static str>), ImportError> {
        let found = self.found;
        if let Some(members) = found.logged_voters() {
            return Ok((members, Some("the voters in the metadata log")));
        }
        let mut states = found.services.iter().filter_map(|service| service.quorum_state.as_ref());
        let by_state = states.any(is_dynamic).then_some("the file quorum-state");
        let key = if found.first(VOTERS).is_some() { VOTERS } else { BOOTSTRAP };
        let Some((text, list)) = found.first(key) else {
            return import_error(format!("neither {VOTERS} nor {BOOTSTRAP} is set"), "set one, as Kafka requires");
        };
        let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let members = entries.map(|entry| parse(entry, key == VOTERS)).collect::<Option<Vec<_>>>();
        let Some(mut members) = members.filter(|members| !members.is_empty()) else {
            let id = if key == VOTERS { "1@" } else { "" };
            return import_error(text.line(key), format!("expected controllers such as {id}kafkanode1:9093"));
        };
        // A broker may have only bootstrap servers in a static quorum too. Its metadata log then has no voters.
        let may_be_dynamic = own_id.is_some() || found.services.iter().all(|service| service.voters.is_none());
        let dynamic = by_state.or((key == BOOTSTRAP && may_be_dynamic).then_some(BOOTSTRAP));
        if dynamic.is_some() {
            let why = "import found no voters in the metadata log, and assumes that this line lists all controllers: compare it with kafka-metadata-quorum.sh describe --status";
            self.warn(text.line(key), why);
        }
        if let Some((id, controller)) = own_id.zip(found.controller()).filter(|_| key == BOOTSTRAP) {
            found.find_own(&mut members, id, controller);
        }
        let unknown: Vec<&str> = members.iter().filter(|it| it.id == UNKNOWN_ID).map(|it| it.host.as_str()).collect();
        if !unknown.is_empty() {
            let why = "this configuration is incomplete: import on every node, and merge the files with kafka-node import --join";
            self.warn(format!("the ids of the controllers on {} are unknown", unknown.join(", ")), why);
        }
        Ok((members, dynamic))
    }
}

/// Parses a voter, `1@host:9093`, or a bootstrap server, `[NAME://]host:9093`.
fn parse(text: &str, is_voter: bool) -> Option<Member> {
    let (id, at) = match text.split_once('@') {
        Some((id, at)) => (id.parse::<u32>().ok()?.into(), at),
        None if is_voter => return None,
        None => (UNKNOWN_ID, text.rsplit("://").next()?),
    };
    Some(Member::controller(text, id, host_and_port(at)?))
}

/// Only a dynamic quorum writes version 1 (`KRaftVersion.quorumStateVersion`), but not before its next election.
fn is_dynamic(quorum_state: &FileContent) -> bool {
    let state: serde_json::Value = serde_json::from_slice(&quorum_state.bytes).unwrap_or_default();
    state.get("data_version").and_then(serde_json::Value::as_u64) > Some(0)
}
