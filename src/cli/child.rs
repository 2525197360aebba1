//! `kafka-node child`: does one request of the supervisor (`runtime::child`), with the supervisor's configuration.
//!
//! Effects: stdin and stdout; queries brokers, ZooKeeper and the other nodes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use crate::apply::{self, document::ApplyDoc};
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::preconditions::questions::ask_directly;
use crate::cluster::safety::election::elect_preferred;
use crate::cluster::safety::permission::check_safety_for;
use crate::cluster::safety::snapshot::absence::check_absence;
use crate::cluster::safety::snapshot::check_failover;
use crate::cluster::safety::verdict::outcome_from_json;
use crate::cluster::store::Store;
use crate::cluster::store::topic::Topic;
use crate::config::Config;
use crate::diagnosis;
use crate::machine::processes::set_own_name;
use crate::machine::{disk_trial, disks, jars};
use crate::model::ActionMode;
use crate::recover::min_insync;
use crate::report::inquiry;
use crate::runtime::child::{Call, Reply, Request};
use crate::runtime::{fulfil, release_signals};
use crate::space::{brake, catch_up, rescue};
use crate::start_guard::survey::inquire_directly;
use crate::upgrade::work::{execute, recall};
use crate::write_back::{aftermath, writer};

use super::Exit;
use super::common::{block_on, fail, print};

pub(super) fn child() -> Exit {
    // The kernel has named this process after /proc/self/exe.
    set_own_name(c"kafka-node");
    release_signals();
    let text = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
    let call: Call = match serde_json::from_slice(text.as_bytes()) {
        Ok(call) => call,
        // The error could quote a secret.
        Err(_) => return fail(Exit::Usage, "stdin has no request: only kafka-node itself runs this command"),
    };
    block_on(async {
        let reply = match call.origin.as_running() {
            Ok(config) => answer(&config, call.request).await,
            Err(error) => Reply::failed(error.one_line()),
        };
        print(reply.line());
        Exit::Yes
    })
}

pub(super) fn probe_disks() -> Exit {
    disks::serve();
    Exit::Yes
}

pub(super) fn open_jars() -> Exit {
    match jars::serve() {
        Ok(reply) => {
            print(&reply);
            Exit::Yes
        }
        Err(error) => fail(Exit::No, &error.to_string()),
    }
}

pub(super) fn write_back() -> Exit {
    writer::serve();
    Exit::Yes
}

async fn answer(config: &Config, request: Request) -> Reply {
    let (store, limit) = (Store::of(config), request.limit());
    let reply = match request {
        Request::Safety { departure, reply, .. } => {
            let me = NodeIdentity::here(config, String::new()).ok();
            let verdict =
                check_safety_for(&departure, config, &store, me.as_ref(), limit).await.json(&config.this_node().name);
            // The parser shortens the texts and replaces control characters: other machines wrote parts of them.
            reply.with(outcome_from_json(verdict.as_bytes()).map_err(|error| error.to_string()))
        }
        Request::Failover(reply) => {
            reply.with(Ok(check_failover(config, &store, config.this_node().broker, limit).await))
        }
        Request::Takeover(name, reply) => match config.nodes.iter().find(|node| node.name == name) {
            Some(node) => reply.with(Ok(check_failover(config, &store, node.broker, limit).await)),
            None => Reply::failed(&format!("the configuration has no node {name}")),
        },
        Request::Others(reply) => reply.with(Ok(check_absence(config, &store, limit).await)),
        Request::DiskTrial(trial, reply) => {
            reply.with(disk_trial::is_slow(&config.paths.runtime_dir, &trial).map_err(|error| error.to_string()))
        }
        Request::Shared { life, request, reply } => {
            let shared = fulfil(config, &store, life, request, limit).await;
            reply.with(shared.map(|shared| (shared, store.brokers())))
        }
        Request::Elect(reply) => reply.with(elect_preferred(config, limit).await),
        Request::Resign(reply) => {
            let successor = Topic::of(config).resign(limit).await.map_err(|error| error.to_string());
            reply.with(successor.map(|successor| successor.map(|broker| broker.0)))
        }
        Request::RestoreMinInsync { is_watchdog_off, reply } => {
            let mode = if is_watchdog_off { ActionMode::Reports } else { ActionMode::Acts };
            reply.with(min_insync::restore(config, mode).await)
        }
        Request::RemoveTemporarySettings(reply) => reply.with(Ok(apply::temporary::remove_leftovers(config).await)),
        Request::Space { replicas, reply } => reply.with(Ok(brake::look(config, &store, replicas).await)),
        Request::ChangeBrake(change, reply) => reply.with(brake::change(config, change).await),
        Request::ReadCluster(reply) => {
            let status = diagnosis::cluster::read(config, &store, true, limit).await;
            reply.with(Ok(format!("{:#}", status.json())))
        }
        Request::ApplyWork { due, reply } => reply.with(apply::execute::work(config, &store, &due).await),
        Request::Broker(question, reply) => reply.with(ask_directly(config, question)),
        Request::Recovery(inquiry, reply) => reply.with(inquire_directly(config, inquiry)),
        Request::Release(reply) => reply.with(Ok(recall::from_cluster(config, limit).await)),
        Request::Change(reply) => reply.with(store.read::<ApplyDoc>(limit).await.map_err(|error| error.to_string())),
        Request::UpgradeWork { due, reply } => reply.with(execute::work::<ApplyDoc>(config, Some(&due)).await),
        Request::Aftermath(reply) => reply.with(aftermath::read(config, &store).await),
        Request::TellHistory(question, reply) => reply.with(inquiry::tell(config, &store, question).await),
        Request::RescueBrake(reply) => reply.with(rescue::set_brake(config).await),
        Request::EndThrottle(reply) => reply.with(catch_up::end(config).await),
    };
    store.close().await;
    reply
}
