//! Stores and deletes the temporary settings of this node's broker. `plan::temporary` decides which.
//!
//! Effects: reads and changes the settings of the broker; the control socket; the clock; through `jvm`, the records in
//! `state_dir`. It blocks, so only a child process or a command calls it.

use std::time::Duration;

use kafka_node_core::node::Removal;

use crate::client::kafka::bootstrap::quickest_metadata;
use crate::client::kafka::broker::BrokerClient;
use crate::config::{Config, pairs};
use crate::jvm::former::Record;
use crate::jvm::pending::compare;
use crate::jvm::{started, temporary as record};
use crate::machine::deadline::{Deadline, poll};
use crate::model::settings::{Alteration, Levels, Resource, Settings, temporary_text};
use crate::model::{BrokerReadiness, Role, ServiceState};
use crate::plan::diff::Difference;
use crate::plan::dynamic::UpdateMode;
use crate::plan::temporary::{self, Broker, NeedsRestart, Note, Targets};
use crate::preflight::plan_here;
use crate::report::ask;
use crate::workflow::Round;

use super::answer::of_running;
use super::document::OUTDATED;
use super::first_broker::BrokerSeen;
use super::report::NodeReport;

/// For one request, and for the broker to show its result.
const LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// For [`remove_leftovers`].
pub const REMOVAL_LIMIT: Duration = Duration::from_secs(60);

/// This node's broker, and what it has reported last.
struct OwnBroker {
    client: BrokerClient,
    resource: Resource,
    note: Note,
    levels: Levels,
}

/// Lets the record follow the broker, because an operator may have deleted or replaced a value.
pub async fn refresh_record(running: &Config) {
    let state_dir = &running.paths.state_dir;
    if record::read(state_dir).is_some()
        && let Some(run) = record::broker_run(state_dir)
        && let Ok(broker) = OwnBroker::connect(running).await
    {
        // The former record is right unless an operator has acted.
        let _ = record::write(state_dir, run, &broker.levels, &Targets::new());
    }
}

/// Adds to `report` whether the broker can do without its restart for these `differences`, or why it cannot.
pub async fn examine(report: &mut NodeReport, running: &Config, files: &Config, differences: &[Difference]) {
    let is_dynamic = |it: &&Difference| it.mode != UpdateMode::Restart || temporary::is_listed(&it.what);
    let keys = Vec::from_iter(differences.iter().filter(is_dynamic).map(|it| it.what.as_str()));
    let all = |reason: NeedsRestart| Vec::from_iter(keys.iter().map(|key| (*key, reason.clone())));
    let obstacles = if keys.is_empty() {
        return;
    } else if differences.iter().any(|it| !temporary::is_listed(&it.what)) {
        let why = |key| if temporary::is_listed(key) { NeedsRestart::WithOthers } else { temporary::why_unlisted(key) };
        keys.iter().map(|key| (*key, why(key))).collect()
    } else if has_former_settings(running) {
        all(NeedsRestart::AfterRollback)
    } else {
        try_out(running, files, &keys, &report.kafka).await.unwrap_or_else(|error| all(NeedsRestart::Refused(error)))
    };
    report.needs_no_restart = obstacles.is_empty();
    report.notes.extend(sentences(&obstacles));
}

/// The keys that take a restart. Fails if Kafka would refuse the first request, for example by a policy.
async fn try_out<'k>(
    running: &Config,
    files: &Config,
    keys: &[&'k str],
    release: &str,
) -> Result<Vec<(&'k str, NeedsRestart)>, String> {
    let mut own = OwnBroker::connect(running).await?;
    let broker = Broker { levels: &own.levels, release };
    let values = match temporary::targets(keys, &properties(files), broker) {
        Ok(targets) => temporary::next_request(&targets, &own.levels),
        Err(obstacles) => return Ok(obstacles),
    };
    let trial = [Alteration { resource: own.resource.clone(), values }];
    own.client.validate(&trial, LIMIT).await.map(|()| Vec::new()).map_err(|error| error.to_string())
}

/// One for each reason.
fn sentences(obstacles: &[(&str, NeedsRestart)]) -> Vec<String> {
    let mut sentences = Vec::new();
    for (_, reason) in obstacles {
        let keys = Vec::from_iter(obstacles.iter().filter(|(_, other)| other == reason).map(|(key, _)| *key));
        let sentence = format!("a restart changes {}, because {reason}", keys.join(", "));
        if !sentences.contains(&sentence) {
            sentences.push(sentence);
        }
    }
    sentences
}

/// Gives the running broker the listed settings of the supervisor's configuration. Returns the line for the journal too.
pub async fn adjust(config: &Config) -> Result<(Round, Option<String>), String> {
    let state_dir = &config.paths.state_dir;
    let run = record::broker_run(state_dir);
    let running = started::running(config);
    // A broker that is down starts with these settings.
    let (Some(run), Some(jvm)) = (run, running.jvm(Role::Kafka)) else { return Ok((Round::Done, None)) };
    let recorded = record::read(state_dir);
    let file = properties(&config.origin.config().map_err(|error| error.one_line().to_owned())?);
    let in_effect = Settings::from_iter(jvm.properties.iter().cloned().chain(recorded.clone().unwrap_or_default()));
    let keys = temporary::differing(&in_effect, &file);
    if keys.is_empty() {
        return Ok((Round::Done, None));
    }
    if has_former_settings(config) {
        return Ok((Round::Waits("its broker has gone back to its former settings".to_owned()), None));
    }

    let mut own = OwnBroker::connect(config).await?;
    if recorded.is_none() {
        // With the record below, the supervisor takes each temporary setting for one of this run.
        own.remove_all().await?;
    }
    let release = of_running(config, &running).kafka;
    let broker = Broker { levels: &own.levels, release: &release };
    let targets = match temporary::targets(&keys, &file, broker) {
        Ok(targets) => targets,
        Err(obstacles) => {
            return Ok((Round::Outdated(format!("{OUTDATED}: {}", sentences(&obstacles).join("; "))), None));
        }
    };
    record::write(state_dir, run, &own.levels, &targets)?;
    let reached = own.reach(&targets).await;
    // A request that has failed may still arrive.
    let open = if reached.is_ok() { Targets::new() } else { targets };
    record::write(state_dir, run, &own.levels, &open)?;
    reached.map(|()| (Round::Done, Some(format!("apply: changed {} without a restart", keys.join(", ")))))
}

/// Records that the broker is ready with the settings of `files`, if it is. The supervisor does so only after a start.
pub fn record_as_ready(files: Config) -> Result<(), String> {
    let seen = broker_seen(&files)?;
    let plan = plan_here(files).map_err(|finding| finding.objection().to_string())?;
    if seen.ready_run.is_none() || seen.has_former_settings || compare(&plan)?.restarts().contains(&Role::Kafka) {
        return Ok(());
    }
    let state_dir = &plan.config.paths.state_dir;
    let former = Record::read(state_dir, Role::Kafka);
    let ready = former.map_or_else(|| Record::of(&plan), |former| former.followed_by(&plan, Role::Kafka));
    ready.write(state_dir, Role::Kafka).map_err(|error| error.to_string())
}

/// Deletes the temporary settings of the broker, unless `apply` has stored them in its present run.
pub async fn remove_leftovers(config: &Config) -> Removal {
    let mut own = match OwnBroker::connect(config).await {
        Ok(own) => own,
        Err(error) => return Removal::Unread(error),
    };
    // `adjust` writes the record first, so it must be read last.
    let state_dir = &config.paths.state_dir;
    if record::read(state_dir).is_some() {
        return Removal::Done(Vec::new());
    }
    let keys = Vec::from_iter(temporary::none_of(&own.levels).into_keys().map(str::to_owned));
    match own.remove_all().await {
        // `adjust` may have begun meanwhile.
        Ok(()) if record::read(state_dir).is_some() => Removal::Done(keys),
        Ok(()) => record::remove(state_dir).map_or_else(Removal::Failed, |()| Removal::Done(keys)),
        Err(error) => Removal::Failed(format!(
            "cannot delete the temporary {} of kafka-node apply, which overrides the broker's file: {error}",
            keys.join(", ")
        )),
    }
}

/// Deletes all temporary settings, because kafka-node will not see the next start of the broker.
pub async fn remove_all(config: &Config) -> Result<(), String> {
    OwnBroker::connect(config).await?.remove_all().await?;
    record::remove(&config.paths.state_dir)
}

pub fn broker_seen(config: &Config) -> Result<BrokerSeen, String> {
    let status = ask::status(&config.paths.runtime_dir).map_err(|error| error.to_string())?;
    let broker = status.services.kafka.ok_or("this node has no broker")?;
    Ok(BrokerSeen {
        ready_run: if broker.state == ServiceState::Ready.as_str() { broker.run } else { None },
        is_in_sync: broker.readiness == BrokerReadiness::InSync.as_str(),
        has_restarted: broker.restarts > 0,
        has_former_settings: has_former_settings(config),
        settle: config.reboot.settle,
    })
}

fn has_former_settings(config: &Config) -> bool {
    Record::read(&config.paths.state_dir, Role::Kafka).is_some_and(|record| record.failed.is_some())
}

fn properties(config: &Config) -> Settings {
    pairs(&config.this_node().properties).into_iter().collect()
}

impl OwnBroker {
    async fn connect(config: &Config) -> Result<OwnBroker, String> {
        let id = config.this_node().broker;
        let found = quickest_metadata(config, Some(&[]), Deadline::after(LIMIT)).await;
        let (any, metadata) = found.map_err(|error| error.to_string())?;
        let address = metadata.brokers.get(&id).ok_or("the broker is not registered")?;
        let client = any.connector().client(address.clone());
        let note = record::note(&config.paths.state_dir);
        let mut own = OwnBroker { client, resource: Resource::Broker(id), note, levels: Levels::default() };
        own.read().await.map(|()| own)
    }

    async fn read(&mut self) -> Result<(), String> {
        let read = self.client.settings(std::slice::from_ref(&self.resource), &[], LIMIT).await;
        self.levels = read.map_err(|error| error.to_string())?.pop().unwrap_or_default();
        temporary::claim_noted(&mut self.levels, &self.note);
        Ok(())
    }

    async fn remove_all(&mut self) -> Result<(), String> {
        let targets = temporary::none_of(&self.levels);
        // A starting broker may have rejected a thread count that it still reports. It then refuses the steps from there.
        if targets.is_empty() || self.send(targets.keys().map(|key| (*key, None)).collect()).await.is_ok() {
            return Ok(());
        }
        self.read().await?;
        self.reach(&targets).await
    }

    async fn reach(&mut self, targets: &Targets) -> Result<(), String> {
        loop {
            let values = temporary::next_request(targets, &self.levels);
            if values.is_empty() {
                return Ok(());
            }
            self.send(values).await?;
        }
    }

    /// Returns when the broker reports these values, because it judges the next request by them.
    async fn send(&mut self, values: temporary::Request) -> Result<(), String> {
        let alteration = [Alteration { resource: self.resource.clone(), values: values.clone() }];
        self.client.alter(&alteration, LIMIT).await.map_err(|error| error.to_string())?;
        poll(Deadline::after(LIMIT), PAUSE, async || {
            self.read().await?;
            let stored = |key: &str| self.levels.temporary.get(key).copied().map(temporary_text);
            match values.iter().find(|(key, value)| stored(key) != **value) {
                Some((key, _)) => Err(format!("the broker does not report the change of {key}")),
                None => Ok(()),
            }
        })
        .await
    }
}
