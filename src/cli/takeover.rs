//! `kafka-node takeover`: prints the changes and steps, asks, waits until the node is safe to stop, replaces the old
//! services by kafka-node, and waits until the node is in sync. `--back` does the reverse.
//!
//! All checks run while the old services are still up. If kafka-node fails to start nevertheless, the old services are
//! started again.
//!
//! Effects: those of `takeover::switch`; the maintenance lock; the terminal and the clock.

use std::future::Future;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::time::sleep;

use crate::checks::{Finding, Weight, service_user, survey};
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::safety::permission::{Permission, check_safety};
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::safety::verdict::SafetyPolicy;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::inspection::node::{access, examine};
use crate::jvm::next_settings::judge_options;
use crate::machine::deadline::{Deadline, poll, poll_forever};
use crate::machine::host::{HostRoot, as_root};
use crate::machine::programs::{Programs, SystemPrograms};
use crate::model::{Denial, Role, WaitReason};
use crate::report::ask;
use crate::report::status::StatusReport;
use crate::supervisor::SAFETY_LIMIT;
use crate::takeover::service::OldService;
use crate::takeover::steps::{Step, UNIT, perform, steps_to_kafka_node, steps_to_old};
use crate::takeover::switch::{Machine, changes, delete_record, missing, old_services, read_record, write_record};

use super::Exit;
use super::can_reboot::help;
use super::common::{block_on, confirm, fail, print, print_error, signalled, with_store};

/// Interval between two safety checks.
const CHECK_PAUSE: Duration = Duration::from_secs(3);
/// Interval between two queries of the status.
const PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `kafka-node takeover`.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct TakeoverArgs {
    /// Return to the old services
    #[arg(long)]
    back: bool,
    /// Print the steps and what prevents them now, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
}

pub(super) fn takeover(config: &Config, args: TakeoverArgs) -> Exit {
    if !as_root() {
        return fail(Exit::No, "run takeover as root, also with --dry-run: sudo kafka-node takeover");
    }
    let (old, running, user) = match services(config, args.back) {
        Ok(found) => found,
        Err(error) => return fail(Exit::No, &error),
    };
    // If an interrupted takeover has already stopped a service, continue without checks: they were done, and the node
    // is down.
    let all_run = running.len() == old.len();
    if !args.back && all_run && !can_start(config, &running, &user) {
        return fail(
            Exit::No,
            "nothing was changed, because kafka-node would not be able to start: first fix the problems above",
        );
    }
    let steps = if args.back { steps_to_old(&old) } else { steps_to_kafka_node(&old, &user) };
    print(&format!("steps:\n{}", steps.iter().map(|step| format!("  {step}\n")).collect::<String>()));
    let is_up = match args.back {
        true => ask::status(&config.paths.runtime_dir).is_ok_and(|report| report.node.state != "stopping"),
        false => all_run,
    };
    if args.dry_run {
        return with_store(config, async |store| match denials(config, store).await {
            denials if is_up && !denials.is_empty() => fail(
                Exit::TryLater,
                &format!(
                    "it is not safe to stop this node now, so a real takeover would wait:{}",
                    describe_denials(&denials)
                ),
            ),
            _ => {
                print("takeover would start now");
                Exit::Yes
            }
        });
    }
    if !args.yes
        && let Err(exit) = confirm("run these steps?", "nothing was changed")
    {
        return exit;
    }
    let locked = with_store(config, async |store| {
        let locked = match unless_interrupted("nothing was changed", take_lock(config, store, is_up)).await {
            Exit::Yes => write_record(&config.paths.state_dir, &old)
                .map_or_else(|error| fail(Exit::No, &format!("nothing was changed: {error}")), |()| Exit::Yes),
            exit => exit,
        };
        // After Ctrl-C this node may have the lock already.
        if locked != Exit::Yes
            && let Err(error) = release_lock(config, store).await
        {
            print_error(&format!(
                "this node may still have the maintenance lock, because releasing it failed ({error}); to check: kafka-node lock show; \
                 to release the lock: kafka-node lock release --holder NAME --because TEXT"
            ));
        }
        locked
    });
    if locked != Exit::Yes {
        return locked;
    }
    let begun = Instant::now();
    if args.back {
        return return_to_old(config, &steps, begun);
    }
    if !execute(config, &steps, begun) {
        return Exit::No;
    }
    match block_on(unless_interrupted(
        "stopped watching; kafka-node keeps running. To see its progress: kafka-node why",
        follow(config, begun),
    )) {
        Exit::Unavailable => {
            print_error("kafka-node failed to start (see journalctl -u kafka-node); starting the old services again");
            match return_to_old(config, &steps_to_old(&old), begun) {
                Exit::Yes => Exit::No,
                exit => exit,
            }
        }
        exit => exit,
    }
}

/// Returns the old services, those of them that run, and the user that runs kafka-node.
fn services(config: &Config, back: bool) -> Result<(Vec<OldService>, Vec<OldService>, String), String> {
    let root = HostRoot::machine();
    let user = service_user(&survey::unit(&root))
        .ok_or_else(|| format!("{UNIT} does not exist or has no User=: install the kafka-node package first"))?;
    let unchanged = |error| format!("nothing was changed: {error}");
    let recorded = read_record(&config.paths.state_dir).map_err(unchanged)?;
    let running = old_services(config, &root, &mut SystemPrograms(CLUSTER_TIMEOUT), &user).map_err(unchanged)?;
    if recorded.is_empty() && back {
        return Err("cannot return to the old services: this machine has no record of a takeover".to_owned());
    }
    // After an interrupted takeover, some services are only in its record.
    let service = |role| recorded.iter().chain(&running).find(|service| service.jvm.role == role).cloned();
    let old: Vec<OldService> = Role::ALL.into_iter().filter_map(service).collect();
    if old.is_empty() {
        let help = format!("a new node needs no takeover; to start it: systemctl enable --now {UNIT}");
        return Err(format!(
            "nothing to take over: no ZooKeeper or Kafka runs on this machine outside of kafka-node\n  help: {help}"
        ));
    }
    Ok((old, running, user))
}

/// Prints what changes for each service, and the findings of `check`. Returns whether kafka-node can start when the old
/// services have stopped.
fn can_start(config: &Config, running: &[OldService], user: &str) -> bool {
    let (mut findings, plan) = examine(config.clone(), &access(), None);
    if let Some(plan) = plan {
        let limit = SystemPrograms(CLUSTER_TIMEOUT).run(&["systemctl", "show", "--property=LimitNOFILE", UNIT]);
        let limit = limit.map(|answer| answer.out.trim().replace("LimitNOFILE=", "")).unwrap_or_default();
        for service in running {
            let Some(spec) = plan.service(service.jvm.role) else { continue };
            let properties = std::fs::read(&service.jvm.properties).unwrap_or_default();
            let lines = changes(spec, &service.jvm, properties, user, &limit);
            let lines: String = lines.iter().map(|line| format!("\n  {line}")).collect();
            print(&format!("changes for {}:{lines}", service.jvm));
        }
        findings.extend(judge_options(&plan));
    }
    // Root has read them. A failure of runuser itself has a message, and proves nothing.
    let is_closed = |path: &&str| {
        let tested = SystemPrograms(CLUSTER_TIMEOUT).run(&["runuser", "-u", user, "--", "test", "-r", path]);
        tested.is_ok_and(|answer| answer.code == Some(1) && answer.err.is_empty())
    };
    findings.extend(config.origin.paths().filter(|path| path.starts_with('/')).filter(is_closed).map(|path| {
        let remedy = format!("chgrp kafka {path} && chmod g+r {path}; the same for its directory, with g+rx");
        Finding::new(Weight::Refuse, "configuration", format!("user {user} cannot read {path}"), remedy)
    }));
    let is_own_port = |finding: &Finding| {
        let Some(WaitReason::PortHeld { holder, .. }) = &finding.wait else { return false };
        running.iter().any(|service| holder.starts_with(&format!("pid {} ", service.jvm.pid)))
    };
    // The old services use the ports, the memory and the data until they stop.
    findings.retain(|it| !is_own_port(it) && !["directory-owner", "memory-busy"].contains(&it.code));
    for finding in findings.iter().filter(|finding| finding.weight >= Weight::Warn) {
        print(&finding.to_string());
    }
    // kafka-node would wait instead of failing for some findings, but the node would be down meanwhile.
    findings.iter().all(|finding| finding.weight < Weight::Wait)
}

/// Runs the safety check for this node.
async fn denials(config: &Config, store: &Store) -> Vec<Denial> {
    let identity = NodeIdentity::here(config, String::new()).ok();
    let mut denials = check_safety(config, store, identity.as_ref(), false, SAFETY_LIMIT).await.denials;
    // Nodes that were not migrated yet run no kafka-node. Their brokers and ZooKeeper servers are queried directly.
    denials.retain(|denial| !matches!(denial, Denial::NodesAbsent { .. }));
    denials
}

fn describe_denials(denials: &[Denial]) -> String {
    denials.iter().map(|it| format!("\n  {}: {it}\n    help: {}", it.code(), help(it))).collect()
}

/// Waits until the node is safe to stop, and takes the maintenance lock. The check is repeated under the lock, as for
/// every stop. A node that is down already does not wait. kafka-node releases the lock when the node is healthy.
async fn take_lock(config: &Config, store: &Store, is_up: bool) -> Exit {
    let identity = match NodeIdentity::here(config, String::new()) {
        Ok(identity) => identity,
        Err(error) => return fail(Exit::No, &format!("nothing was changed: {error}")),
    };
    let (permission, mut printed) = (Permission::new(store, &identity), Vec::new());
    if !is_up {
        let _ = store.take_lock(&identity, "takeover", "", REQUEST_TIMEOUT).await;
        return Exit::Yes;
    }
    let check = async || Some(denials(config, store).await).filter(|found| !found.is_empty()).map_or(Ok(()), Err);
    let attempt = async || {
        let Err(found) = permission.acquire("takeover", check, |denial| Err(vec![denial])).await else { return Ok(()) };
        // If the release fails, the next attempt finds that this node has the lock already.
        let _ = permission.release().await;
        let codes: Vec<_> = found.iter().map(Denial::code).collect();
        if codes != printed {
            print(&format!("waiting until this node is safe to stop:{}", describe_denials(&found)));
            printed = codes;
        }
        Err(())
    };
    match poll(Deadline::after(config.stop.gate_limit), CHECK_PAUSE, attempt).await {
        Ok(()) => Exit::Yes,
        Err(()) => fail(
            Exit::TryLater,
            "nothing was changed: this node is still not safe to stop after the time in [stop] gate_limit; fix the reason above, then run the command again",
        ),
    }
}

/// Releases the maintenance lock if this node has it.
async fn release_lock(config: &Config, store: &Store) -> Result<(), String> {
    let identity = NodeIdentity::here(config, String::new())?;
    store.release_lock(&identity, REQUEST_TIMEOUT).await.map_err(|error| error.to_string())
}

/// After the first call, Ctrl-C and a closed terminal no longer kill this process, so that they do not interrupt the
/// steps.
async fn unless_interrupted(message: &str, work: impl Future<Output = Exit>) -> Exit {
    tokio::select! {
        exit = work => exit,
        name = signalled() => fail(Exit::TryLater, &format!("interrupted by {name}: {message}")),
    }
}

/// Executes the steps. Returns whether all succeeded.
fn execute(config: &Config, steps: &[Step], begun: Instant) -> bool {
    let mut progress = |text: &str| print_at(begun, text);
    let done = perform(steps, &mut Machine { grace: config.stop.grace }, &mut progress);
    if let Err(error) = &done {
        let help = "fix the cause, then complete the takeover: kafka-node takeover; or return to the old services: kafka-node takeover --back";
        print_error(&format!("a step failed, so the later steps were not run: {error}\n  help: {help}"));
    }
    done.is_ok()
}

fn print_at(begun: Instant, text: &str) {
    // Continue even if stdout is closed.
    print(&format!("{:>5.1} s  {text}", begun.elapsed().as_secs_f64()));
}

/// Prints the status until this node is in sync. Returns `Unavailable` if the unit has failed.
async fn follow(config: &Config, begun: Instant) -> Exit {
    let mut printed = String::new();
    // Sleep first, so that systemd has started the unit.
    sleep(PAUSE).await;
    let look = async || match ask::status(&config.paths.runtime_dir) {
        Ok(report) if in_sync(&report) => {
            print_at(
                begun,
                "the takeover is complete, and the node is in sync; if you need the old services again: kafka-node takeover --back",
            );
            Some(Exit::Yes)
        }
        Ok(report) => {
            if report.node.status != printed {
                print_at(begun, &report.node.status);
                printed = report.node.status;
            }
            None
        }
        Err(_) => {
            let state = SystemPrograms(CLUSTER_TIMEOUT).run(&["systemctl", "is-active", UNIT]);
            state.is_ok_and(|answer| answer.out.trim() == "failed").then_some(Exit::Unavailable)
        }
    };
    poll_forever(PAUSE, look).await
}

fn in_sync(report: &StatusReport) -> bool {
    let services = &report.services;
    report.node.ready
        && services.members().all(|(_, member)| member.role.is_some())
        && services.kafka.as_ref().is_none_or(|kafka| kafka.readiness == "in-sync")
}

/// Starts the old services, waits until they are in sync, releases the maintenance lock and deletes the record.
fn return_to_old(config: &Config, steps: &[Step], begun: Instant) -> Exit {
    if !execute(config, steps, begun) {
        return Exit::No;
    }
    let policy = SafetyPolicy::of(config, false);
    with_store(config, async |store| {
        let follow = async {
            let mut printed = String::new();
            while let Some(waiting_for) = missing(&read_snapshot(config, CLUSTER_TIMEOUT).await, &policy) {
                if waiting_for != printed {
                    print_at(begun, &waiting_for);
                    printed = waiting_for;
                }
                sleep(PAUSE).await;
            }
            match release_lock(config, store).await.and_then(|()| delete_record(&config.paths.state_dir)) {
                Ok(()) => {
                    print_at(begun, "the node runs with the old services again, and is in sync");
                    Exit::Yes
                }
                Err(error) => fail(
                    Exit::No,
                    &format!(
                        "the old services are in sync, but releasing the maintenance lock or removing the record of the takeover failed: {error}\n  help: fix the cause, then run again: kafka-node takeover --back"
                    ),
                ),
            }
        };
        unless_interrupted(
            "the old services run, but this node still has the maintenance lock; to release it: kafka-node takeover --back",
            follow,
        )
        .await
    })
}
