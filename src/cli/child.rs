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
            Err(error) => Reply::Failed(error.one_line().to_owned()),
        };
        print(&serde_json::to_string(&reply).unwrap_or_default());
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
        Request::Safety { departure, .. } => {
            let me = NodeIdentity::here(config, String::new()).ok();
            let verdict =
                check_safety_for(&departure, config, &store, me.as_ref(), limit).await.json(&config.this_node().name);
            // The parser shortens the texts and replaces control characters: other machines wrote parts of them.
            outcome_from_json(verdict.as_bytes()).map(Reply::Safety).map_err(|error| error.to_string())
        }
        Request::Failover => {
            Ok(Reply::Failover(check_failover(config, &store, config.this_node().broker, limit).await))
        }
        Request::Takeover(name) => match config.nodes.iter().find(|node| node.name == name) {
            Some(node) => Ok(Reply::Failover(check_failover(config, &store, node.broker, limit).await)),
            None => Err(format!("the configuration has no node {name}")),
        },
        Request::Others => Ok(Reply::Others(check_absence(config, &store, limit).await)),
        Request::DiskTrial(trial) => disk_trial::is_slow(&config.paths.runtime_dir, &trial)
            .map(|is_slow| Reply::DiskTried { is_slow })
            .map_err(|it| it.to_string()),
        Request::Shared { life, request } => {
            let reply = fulfil(config, &store, life, request, limit).await;
            reply.map(|reply| Reply::Shared(Box::new(reply), store.brokers()))
        }
        Request::Elect => elect_preferred(config, limit).await.map(Reply::Elected),
        Request::Resign => match Topic::of(config).resign(limit).await {
            Ok(successor) => Ok(Reply::Resigned(successor.map(|broker| broker.0))),
            Err(error) => Err(error.to_string()),
        },
        Request::RestoreMinInsync { is_watchdog_off } => {
            let mode = if is_watchdog_off { ActionMode::Reports } else { ActionMode::Acts };
            min_insync::restore(config, mode).await.map(Reply::Restored)
        }
        Request::RemoveTemporarySettings => Ok(Reply::Removal(apply::temporary::remove_leftovers(config).await)),
        Request::Space { replicas } => Ok(Reply::Space(brake::look(config, &store, replicas).await)),
        Request::ChangeBrake(change) => brake::change(config, change).await.map(|()| Reply::BrakeChanged),
        Request::ReadCluster => {
            let status = diagnosis::cluster::read(config, &store, true, limit).await;
            Ok(Reply::Cluster(format!("{:#}", status.json())))
        }
        Request::ApplyWork { due } => apply::execute::work(config, &store, &due).await.map(Reply::Worked),
        Request::Broker(question) => ask_directly(config, question).map(Reply::Broker),
        Request::Recovery(inquiry) => inquire_directly(config, inquiry).map(Reply::Recovery),
        Request::Release => Ok(Reply::Release(recall::from_cluster(config, limit).await)),
        Request::Change => {
            let doc = store.read::<ApplyDoc>(limit).await;
            doc.map(|doc| Reply::Change(Box::new(doc))).map_err(|error| error.to_string())
        }
        Request::UpgradeWork { due } => execute::work::<ApplyDoc>(config, Some(&due)).await.map(Reply::Worked),
        Request::Aftermath => aftermath::read(config, &store).await.map(Reply::Aftermath),
        Request::TellHistory(question) => inquiry::tell(config, &store, question).await.map(|()| Reply::Told),
        Request::RescueBrake => rescue::set_brake(config).await.map(|()| Reply::BrakeChanged),
        Request::EndThrottle => catch_up::end(config).await.map(|()| Reply::BrakeChanged),
    };
    store.close().await;
    reply.unwrap_or_else(Reply::Failed)
}
