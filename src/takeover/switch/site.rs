//! Executes the effects of a takeover on this machine and its cluster. Their order is in `procedure`.
//!
//! Effects: those of `act`; the maintenance lock, queries to the cluster and to kafka-node, and the clock.

use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::apply::temporary;
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::safety::permission::{Permission, check_safety};
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::safety::verdict::SafetyPolicy;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll, poll_forever};
use crate::machine::programs::{Programs, SystemPrograms};
use crate::model::Denial;
use crate::report::ask;
use crate::report::status::StatusReport;
use crate::space::catch_up;
use crate::supervisor::SAFETY_LIMIT;
use crate::takeover::lift::lift;
use crate::takeover::procedure::{Effect, Failure, Problem, Site};
use crate::takeover::steps::UNIT;

use super::act::{Machine, delete_record, write_record};
use super::missing;

/// Interval between two safety checks.
const CHECK_PAUSE: Duration = Duration::from_secs(3);
/// Interval between two queries of the status.
const PAUSE: Duration = Duration::from_millis(500);
/// The reason in the maintenance lock.
const REASON: &str = "takeover";

/// The person who runs the command.
pub(crate) trait Operator {
    /// Shows a step, the state of the node, or the result.
    fn progress(&mut self, text: &str);
    /// Shows why the node is not safe to stop yet.
    fn waiting(&mut self, denials: &[Denial]);
    fn problem(&mut self, problem: &Problem);
    /// Waits for a signal, and returns its name. After the first call, Ctrl-C and a closed terminal must no longer kill
    /// this process, so that they do not interrupt the steps.
    async fn signalled() -> &'static str;
}

/// The real node.
pub(crate) struct Node<'a, O> {
    config: &'a Config,
    operator: O,
    runtime: Runtime,
    may_have_acquired_lock: bool,
    may_have_temporary_settings: bool,
}

impl<'a, O: Operator> Node<'a, O> {
    pub(crate) fn new(config: &'a Config, operator: O) -> Result<Node<'a, O>, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot create the event loop: {error}"))?;
        let may_have_temporary_settings = config.this_node().roles.kafka;
        Ok(Node { config, operator, runtime, may_have_acquired_lock: false, may_have_temporary_settings })
    }

    /// Runs `work` until it is done or a signal arrives.
    fn wait(&mut self, work: impl AsyncFnOnce(&Store, &mut O) -> Result<(), Failure>) -> Result<(), Failure> {
        self.with_store(async |store, operator| until_signalled::<O>(work(store, operator)).await)
    }

    /// As `wait`, for `work` that acquires the lock.
    fn lock(
        &mut self,
        work: impl AsyncFnOnce(&Store, &Permission, &mut O) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let me = identity(self.config)?;
        let (result, may_have_acquired) = self.with_store(async |store, operator| {
            let permission = Permission::new(store, &me);
            (until_signalled::<O>(work(store, &permission, operator)).await, permission.may_have_acquired())
        });
        self.may_have_acquired_lock = may_have_acquired;
        result
    }

    /// Each effect has its own store, because the steps stop the server of an earlier session.
    fn with_store<T>(&mut self, work: impl AsyncFnOnce(&Store, &mut O) -> T) -> T {
        let Node { config, operator, runtime, .. } = self;
        runtime.block_on(async {
            let store = Store::of(config);
            let result = work(&store, operator).await;
            store.close().await;
            result
        })
    }
}

impl<O: Operator> Site for Node<'_, O> {
    fn may_have_acquired_lock(&self) -> bool {
        self.may_have_acquired_lock
    }

    fn execute(&mut self, effect: &Effect) -> Result<(), Failure> {
        let config = self.config;
        let may_have_temporary_settings = self.may_have_temporary_settings;
        match effect {
            Effect::LockWhenSafe => {
                self.lock(async |store, permission, operator| lock_when_safe(config, store, permission, operator).await)
            }
            Effect::TryLock => {
                self.lock(async |_, permission, _| permission.acquire(REASON, async || Ok(()), |_| Ok(())).await)
            }
            Effect::WithdrawLock => self.with_store(async |store, _| release_lock(config, store).await),
            Effect::WriteRecord(old) | Effect::UpdateRecord(old) => {
                write_record(&config.paths.state_dir, old).map_err(Failure::Error)
            }
            Effect::RemoveTemporary => {
                self.may_have_temporary_settings =
                    may_have_temporary_settings && self.runtime.block_on(temporary::remove_all(config)).is_err();
                Ok(())
            }
            Effect::Step(step) => step.perform(&mut Machine::of(config)).map_err(Failure::Error),
            Effect::AwaitKafkaNode => self.wait(async |_, operator| await_kafka_node(config, operator).await),
            Effect::AwaitOld => self.wait(async |_, operator| {
                await_old(config, operator).await;
                // The old broker may not admit kafka-node, which must not keep the lock from its release.
                if may_have_temporary_settings
                    && let Err(error) = temporary::remove_all(&config.without_loopback_login()).await
                {
                    operator.progress(&format!(
                        "cannot delete the temporary settings of kafka-node apply, if there are any: {error}; \
                         kafka-configs.sh --describe shows their values with +0 in front"
                    ));
                }
                Ok(())
            }),
            Effect::ReleaseLock => self.wait(async |store, _| release_lock(config, store).await),
            Effect::LiftLimits => self.wait(async |store, operator| {
                let config = &config.without_loopback_login();
                if let Some(text) = lift(config, store).await.text(config) {
                    operator.progress(&text);
                }
                Ok(())
            }),
            Effect::DeleteRecord => delete_record(&config.paths.state_dir).map_err(Failure::Error),
        }
    }

    fn progress(&mut self, text: &str) {
        self.operator.progress(text);
    }

    fn problem(&mut self, problem: &Problem) {
        self.operator.problem(problem);
    }
}

async fn until_signalled<O: Operator>(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    tokio::select! {
        result = work => result,
        name = O::signalled() => Err(Failure::Interrupted(name)),
    }
}

/// Runs the safety check for this node.
pub(crate) async fn denials(config: &Config, store: &Store) -> Vec<Denial> {
    let identity = identity(config).ok();
    let config = &config.without_loopback_login();
    let mut denials = check_safety(config, store, identity.as_ref(), false, SAFETY_LIMIT).await.denials;
    // Nodes that were not taken over yet run no kafka-node. Their brokers and ZooKeeper servers are queried directly.
    denials.retain(|denial| !matches!(denial, Denial::NodesAbsent { .. }));
    denials
}

fn identity(config: &Config) -> Result<NodeIdentity, Failure> {
    NodeIdentity::here(config, String::new()).map_err(Failure::Error)
}

/// The check is repeated under the lock, as for every stop.
async fn lock_when_safe(
    config: &Config,
    store: &Store,
    permission: &Permission<'_>,
    operator: &mut impl Operator,
) -> Result<(), Failure> {
    let mut shown = Vec::new();
    let check = async || Some(denials(config, store).await).filter(|found| !found.is_empty()).map_or(Ok(()), Err);
    let attempt = async || {
        let Err(found) = permission.acquire(REASON, check, |denial| Err(vec![denial])).await else { return Ok(()) };
        // If the release fails, the next attempt finds that this node has the lock already.
        let _ = permission.release().await;
        let codes: Vec<_> = found.iter().map(Denial::code).collect();
        if codes != shown {
            operator.waiting(&found);
            shown = codes;
        }
        Err(Failure::Unsafe)
    };
    poll(Deadline::after(config.stop.gate_limit), CHECK_PAUSE, attempt).await
}

/// Releases the maintenance lock if this node has it.
async fn release_lock(config: &Config, store: &Store) -> Result<(), Failure> {
    store.release_lock(&identity(config)?, REQUEST_TIMEOUT).await.map_err(|error| Failure::Error(error.to_string()))
}

async fn await_kafka_node(config: &Config, operator: &mut impl Operator) -> Result<(), Failure> {
    let mut shown = String::new();
    // Sleep first, so that systemd has started the unit.
    sleep(PAUSE).await;
    let look = async || match ask::status(&config.paths.runtime_dir) {
        Ok(report) if in_sync(&report) => Some(Ok(())),
        Ok(report) => {
            if report.node.status != shown {
                operator.progress(&report.node.status);
                shown = report.node.status;
            }
            None
        }
        Err(_) => {
            let output_of = |command: &[&str]| SystemPrograms(CLUSTER_TIMEOUT).run(command).ok().map(|it| it.out);
            has_unit_failed(output_of).then_some(Err(Failure::UnitFailed))
        }
    };
    poll_forever(PAUSE, look).await
}

/// After exit code 75 systemd waits for a second and starts the unit again, so its state never becomes "failed".
fn has_unit_failed(mut output_of: impl FnMut(&[&str]) -> Option<String>) -> bool {
    let mut says = |verb: &[&str], text: &str| {
        output_of(&[&["systemctl"], verb, &[UNIT]].concat()).is_some_and(|output| output.trim() == text)
    };
    says(&["is-active"], "failed")
        || (says(&["show", "--property=SubState"], "SubState=auto-restart")
            && says(&["show", "--property=ExecMainStatus"], "ExecMainStatus=75"))
}

fn in_sync(report: &StatusReport) -> bool {
    let services = &report.services;
    report.node.ready
        && services.members().all(|(_, member)| member.role.is_some())
        && services.kafka.as_ref().is_none_or(|kafka| kafka.readiness == "in-sync")
}

async fn await_old(config: &Config, operator: &mut impl Operator) {
    let config = &config.without_loopback_login();
    let (policy, mut shown) = (SafetyPolicy::of(config, false), String::new());
    let mut may_be_throttled = config.this_node().roles.kafka;
    while let Some(waiting_for) = missing(&read_snapshot(config, CLUSTER_TIMEOUT).await, &policy) {
        // With the throttle of a rescue the broker may never get in sync, and no other node ends that.
        if may_be_throttled {
            may_be_throttled = catch_up::end_in_quorum(config, Deadline::after(catch_up::LIMIT)).await.is_err();
        }
        if waiting_for != shown {
            operator.progress(&waiting_for);
            shown = waiting_for;
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_that_systemd_retries_has_failed_unless_it_has_only_crashed() {
        let has_failed = |state: &str, sub_state: &str, exit: u8| {
            has_unit_failed(|command| match command {
                [_, "is-active", _] => Some(format!("{state}\n")),
                [_, "show", "--property=SubState", _] => Some(format!("SubState={sub_state}\n")),
                _ => Some(format!("ExecMainStatus={exit}\n")),
            })
        };
        assert!(has_failed("failed", "failed", 78) && has_failed("activating", "auto-restart", 75));
        assert!(!has_failed("activating", "auto-restart", 1) && !has_failed("activating", "start", 75));
    }
}
