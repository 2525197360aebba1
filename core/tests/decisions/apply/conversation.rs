//! What `kafka-node apply` prints, asks and stores for each kind of plan and each set of options.

use kafka_node_core::apply::conversation::Options;
use kafka_node_core::apply::document::Change;
use kafka_node_core::apply::overridden::{Overridden, OverriddenProperty};
use kafka_node_core::apply::overrides::Override;
use kafka_node_core::apply::planning::Planned;
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::apply::unchecked;
use kafka_node_core::apply::watch::Ending;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::membership::placement::{Goal, Job};
use kafka_node_core::model::settings::Resource;
use kafka_node_core::model::{BrokerId, Objection, Role};
use kafka_node_core::workflow::consent::Terminal;

use crate::builder::{MIB, THREE_NODES, read};
use crate::consent::consent;

use super::document::change;

#[path = "conversation/cluster.rs"]
mod cluster;

use cluster::Cluster;

const COMPARES: &[&str] = &["every node compares its configuration with what runs"];
const PLAN: &[&str] = &[" 1. restart kafka on kafkanode1", "    -Xmx1g -> -Xmx2g"];
const LOSS: &[&str] = &["THIS CANNOT BE UNDONE:", "    Kafka deletes records"];
const LOSS_HELP: &str = "  help: correct the configuration on all nodes; if this is intended, add --allow-irreversible";
const UNCHECKED_HELP: &str = "  help: run the command again; if the check fails each time, add --allow-unchecked: a JVM \
                              that does not start stops the change";
const RECORDED: &str = "[history] ada has run kafka-node apply: restart kafka on kafkanode1";
const CARRIED_OUT: &[&str] = &[RECORDED, "[watches new]", "[stored new by ada]", "[Succeeded]"];
const DECLINED: &str = "[error] nothing was changed";
const DRY_RUN: &[&str] = &["nothing was changed: --dry-run", "[Succeeded]"];
const DETACHED: &str = "the change has started; to see its progress, run on any node: kafka-node apply status";
const IN_PROGRESS: &str = "the change to this configuration is in progress";

/// Compares the transcript with the `parts`, one after the other.
#[track_caller]
fn expect(cluster: &Cluster, options: &Options, parts: &[&[&str]]) {
    assert_eq!(cluster.apply(options), parts.concat());
}

fn person(options: &str) -> Options {
    Options { consent: consent(Terminal::Interactive, options), ..Options::default() }
}

fn script(options: &str) -> Options {
    Options { consent: consent(Terminal::Absent, options), ..Options::default() }
}

fn restart() -> Stage {
    Stage::Restart { jvms: vec![("kafkanode1".to_owned(), vec![Role::Kafka])], first: None, drains: Vec::new() }
}

fn balance() -> Stage {
    Stage::Move { goal: Goal { job: Some(Job::Balance), ..Goal::default() } }
}

fn edited() -> Cluster {
    Cluster::new(Planned { stages: vec![(restart(), "-Xmx1g -> -Xmx2g".to_owned())], ..Planned::default() })
}

fn with_loss(mut cluster: Cluster) -> Cluster {
    cluster.planned.irreversible.push("Kafka deletes records".to_owned());
    cluster
}

fn with_unchecked(mut cluster: Cluster) -> Cluster {
    let timed_out = |node| Objection::new(unchecked::CODE, "it timed out").on(node);
    cluster.planned.unchecked = ["kafkanode1", "kafkanode2"].map(timed_out).into();
    cluster
}

fn declining(mut cluster: Cluster) -> Cluster {
    cluster.agrees = false;
    cluster
}

/// A change that root has started with the files of `cluster`.
fn of_root(cluster: &Cluster, stage: Stage, state: RollState) -> Change {
    let mut change = Change { fingerprint: cluster.config.fingerprint.clone(), ..change(&[stage]) };
    change.flow.state = state;
    change
}

fn after(cluster: Cluster, stage: Stage, state: RollState) -> Cluster {
    cluster.store(of_root(&cluster, stage, state));
    cluster
}

/// `leftovers` are the temporary settings of `apply`.
fn overridden(differs: bool, leftovers: &[(Resource, String)]) -> Overridden {
    let found = Override {
        property: "num.io.threads".to_owned(),
        on: Resource::Cluster,
        nodes: Vec::new(),
        differs,
        text: "num.io.threads is 4".to_owned(),
        options: None,
        cautions: Vec::new(),
    };
    Overridden { properties: vec![OverriddenProperty::new(found, "", leftovers)], ..Overridden::default() }
}

#[test]
fn a_plan_is_stored_only_after_a_yes() {
    let asks = "[asks] carry out these steps?";
    expect(&edited(), &person(""), &[COMPARES, PLAN, &[asks], CARRIED_OUT]);
    expect(&declining(edited()), &person(""), &[COMPARES, PLAN, &[asks, DECLINED]]);
    expect(&edited(), &script(""), &[COMPARES, PLAN, &["[NoTerminal(Ordinary)]"]]);
    expect(&edited(), &script("yes"), &[COMPARES, PLAN, CARRIED_OUT]);
    expect(&edited(), &script("yes reversible"), &[COMPARES, PLAN, CARRIED_OUT]);
    expect(&edited(), &person("dry-run yes"), &[COMPARES, PLAN, DRY_RUN]);
}

#[test]
fn a_loss_needs_an_answer_or_both_options() {
    let lossy = || with_loss(edited());
    let asks = "[asks] carry out these steps, although they cannot be undone?";
    expect(&lossy(), &person(""), &[COMPARES, PLAN, LOSS, &[asks], CARRIED_OUT]);
    expect(&declining(lossy()), &person(""), &[COMPARES, PLAN, LOSS, &[asks, DECLINED]]);
    expect(&lossy(), &script(""), &[COMPARES, PLAN, LOSS, &["[NoTerminal(Irreversible)]"]]);
    expect(&lossy(), &person("allow"), &[COMPARES, PLAN, LOSS, &["[asks] carry out these steps?"], CARRIED_OUT]);
    expect(&lossy(), &script("allow"), &[COMPARES, PLAN, LOSS, &["[NoTerminal(Ordinary)]"]]);
    expect(&lossy(), &script("yes allow"), &[COMPARES, PLAN, LOSS, CARRIED_OUT]);
}

#[test]
fn yes_alone_and_reversible_refuse_a_loss_after_the_notes() {
    let mut cluster = with_loss(edited());
    cluster.planned.notes.push("a note".to_owned());
    let refusal = "[error] nothing was changed: irreversible: --yes does not confirm this";
    expect(&cluster, &person("yes"), &[COMPARES, &["note: a note", refusal], LOSS, &[LOSS_HELP]]);
    for options in ["reversible", "yes reversible", "dry-run reversible"] {
        let refusal = "[error] nothing was changed: irreversible: --reversible forbids this";
        expect(&cluster, &person(options), &[COMPARES, &["note: a note", refusal], LOSS, &[LOSS_HELP]]);
    }
}

#[test]
fn the_nodes_note_a_deleting_edit_unless_the_options_confirm_it_or_nothing_loads_it() {
    let is_noted = |options: Options| {
        let cluster = edited();
        cluster.apply(&options);
        cluster.request.take().expect("a plan").refuses_deletions
    };
    assert_eq!(["", "yes", "allow", "reversible"].map(person).map(is_noted), [true; 4]);
    assert_eq!(["yes allow", "dry-run", "dry-run reversible"].map(person).map(is_noted), [false; 3]);
    assert!(!is_noted(Options { job: Some(Job::Balance), ..person("") }));
}

#[test]
fn unchecked_settings_need_an_answer_or_their_own_option() {
    let doubtful = || with_unchecked(edited());
    let refusal = [
        "[error] cannot apply the configuration; nothing was changed:",
        "  kafkanode1: settings-unchecked: it timed out",
        "  kafkanode2: settings-unchecked: it timed out",
        UNCHECKED_HELP,
    ];
    expect(&doubtful(), &script("yes"), &[COMPARES, PLAN, &refusal]);
    expect(&with_loss(doubtful()), &script("yes allow"), &[COMPARES, PLAN, LOSS, &refusal]);
    expect(&doubtful(), &Options { allow_unchecked: true, ..script("yes") }, &[COMPARES, PLAN, CARRIED_OUT]);
    let asks = "[asks] carry out these steps, although Kafka has not checked the settings?";
    expect(&doubtful(), &person(""), &[COMPARES, PLAN, &[asks], CARRIED_OUT]);
    expect(&with_loss(doubtful()), &person(""), &[COMPARES, PLAN, LOSS, &[asks], CARRIED_OUT]);
}

#[test]
fn a_dry_run_says_what_yes_would_refuse() {
    let cluster = with_loss(with_unchecked(edited()));
    let of_loss = ["note: apply --yes would stop, because this cannot be undone", LOSS_HELP];
    let of_settings = ["note: apply --yes would stop, because settings were not checked", UNCHECKED_HELP];
    expect(&cluster, &script("dry-run yes"), &[COMPARES, PLAN, LOSS, &of_loss, &of_settings, DRY_RUN]);
    expect(&cluster, &Options { allow_unchecked: true, ..script("dry-run allow") }, &[COMPARES, PLAN, LOSS, DRY_RUN]);
}

#[test]
fn an_empty_plan_asks_nothing_and_needs_no_terminal() {
    let nothing = ["nothing to do: all nodes run as the configuration says", "[Succeeded]"];
    for options in [person(""), script(""), script("yes"), script("dry-run")] {
        expect(&Cluster::new(Planned::default()), &options, &[COMPARES, &nothing]);
    }
    expect(&with_loss(Cluster::new(Planned::default())), &script("yes reversible"), &[COMPARES, LOSS, &nothing]);
    let raise = Options { job: Some(Job::Raise { factor: 3, topics: Vec::new() }), ..script("yes") };
    let nothing = ["nothing to do: the topics have at least 3 replicas", "[Succeeded]"];
    expect(&Cluster::new(Planned::default()), &raise, &[COMPARES, &nothing]);
}

#[test]
fn the_options_reach_the_planner_and_the_stored_change() {
    let cluster = Cluster::new(Planned { stages: vec![(balance(), "uneven".to_owned())], ..Planned::default() });
    let options = Options {
        job: Some(Job::Balance),
        detach: true,
        leave_empty: true,
        fill: vec!["kafkanode3".to_owned()],
        throttle: Some(7 * MIB),
        together: Some(2),
        ..script("yes")
    };
    let expected = [
        " 1. even out the brokers",
        "    uneven",
        "    each broker copies at most 7 MB a second (--throttle)",
        "[history] ada has run kafka-node apply: even out the brokers",
        "the job has started; to see its progress, run on any node: kafka-node apply status",
        "[stored new by ada]",
        "[Succeeded]",
    ];
    expect(&cluster, &options, &[COMPARES, &expected]);
    let request = cluster.request.take().expect("a plan");
    assert!(request.leave_empty);
    assert_eq!(request.fill, [BrokerId(3)]);
    let stored = cluster.change().expect("a change");
    assert_eq!(stored.flow.stages, [balance()]);
    assert_eq!(stored.flow.together, Some(2));
    assert_eq!(stored.throttle, 7 * MIB);
    assert_eq!(stored.fingerprint, cluster.config.fingerprint);
}

#[test]
fn no_node_is_asked_without_a_key_or_for_a_broker_that_does_not_stay() {
    let mut cluster = edited();
    cluster.config = read("kafkanode1", &format!("{THREE_NODES}[[node]]\nname = 'old'\nid = 4\nleaves = true"));
    cluster.has_key = false;
    expect(&cluster, &script("yes"), &[&["[error] nothing was changed: key-missing: no key"]]);
    for name in ["typo", "old"] {
        let refusal = format!("[error] nothing was changed: broker-unknown: no node {name} has a broker that stays");
        expect(&cluster, &Options { fill: vec![name.to_owned()], ..script("yes") }, &[&[&refusal]]);
    }
}

#[test]
fn nothing_is_planned_without_the_setup() {
    let mut cluster = edited();
    cluster.report.needs_setup.push("/data2 is missing".to_owned());
    cluster.report.setup.steps.push("create /data2".to_owned());
    cluster.report.setup.provides_files = true;
    expect(&cluster, &person(""), &[COMPARES, &["[declines the setup]", "[NotSetUp]"]]);
}

#[test]
fn a_command_that_was_overtaken_joins_the_other_change() {
    let cluster = edited();
    cluster.rival.replace(Some(of_root(&cluster, restart(), RollState::Running)));
    let overtaken = ["[asks] carry out these steps?", "another kafka-node apply was faster", IN_PROGRESS];
    expect(
        &cluster,
        &person(""),
        &[COMPARES, PLAN, &overtaken, &["[watches c1]", "[stored c1 by root]", "[Succeeded]"]],
    );
}

#[test]
fn a_script_joins_a_change_until_its_pause_also_with_detach() {
    let running = after(edited(), restart(), RollState::Running);
    expect(&running, &person(""), &[COMPARES, &[IN_PROGRESS, "[watches c1]", "[Succeeded]"]]);
    expect(&running, &script("yes"), &[COMPARES, &[IN_PROGRESS, "[watches c1 until a pause]", "[Succeeded]"]]);
    expect(&running, &script("dry-run"), &[COMPARES, &[IN_PROGRESS], DRY_RUN]);
    let detach = Options { detach: true, ..script("yes") };
    expect(&running, &detach, &[COMPARES, &[IN_PROGRESS, DETACHED, "[Succeeded]"]]);
    let note =
        "note: this change was started without a pause after its first node; to pause it: kafka-node apply pause";
    let with_pause = Options { pause_after_first: true, ..detach.clone() };
    expect(&running, &with_pause, &[COMPARES, &[IN_PROGRESS, note, DETACHED, "[Succeeded]"]]);

    let mut paused = after(edited(), restart(), OperatorOrder::Pause.state("root"));
    paused.ending = Ending::TryLater;
    expect(&paused, &detach, &[COMPARES, &[IN_PROGRESS, "[watches c1 until a pause]", "[TryLater]"]]);
}

#[test]
fn only_a_person_or_retry_repeats_an_aborted_change() {
    let aborted = || after(edited(), restart(), OperatorOrder::Abort.state("root"));
    let refusal = [
        "[error] cannot apply the configuration; nothing was changed:",
        "  change-aborted: root has aborted the change to this configuration: undo the edit, or run kafka-node apply \
         --retry",
    ];
    expect(&aborted(), &script("yes"), &[COMPARES, &refusal]);
    expect(&aborted(), &Options { retry: true, ..script("yes") }, &[COMPARES, PLAN, CARRIED_OUT]);
    expect(&aborted(), &script("yes dry-run"), &[COMPARES, PLAN, DRY_RUN]);
    expect(&aborted(), &person(""), &[COMPARES, PLAN, &["[asks] carry out these steps?"], CARRIED_OUT]);
}

#[test]
fn a_job_that_does_not_run_is_no_success_for_a_script() {
    let behind = |state| after(Cluster::new(Planned::default()), balance(), state);
    let note = |state| {
        format!("note: the job \"even out the brokers\" is not finished ({state}): see kafka-node apply status")
    };
    let nothing = "nothing to do: all nodes run as the configuration says";
    expect(&behind(RollState::Running), &script("yes"), &[COMPARES, &[&note("running"), nothing, "[Succeeded]"]]);
    let paused = behind(OperatorOrder::Pause.state("root"));
    expect(&paused, &script("yes"), &[COMPARES, &[&note("paused by root"), nothing, "[TryLater job-unfinished]"]]);
    expect(&paused, &script("dry-run"), &[COMPARES, &[&note("paused by root"), nothing, "[Succeeded]"]]);
}

const WARNING: &[&str] = &["warning: num.io.threads is 4"];
const OVERRIDES: &str = "but dynamic settings override the configuration: num.io.threads";
const FAILS: &[&str] = &["[stored new by ada]", "[Failed setting-overridden]"];

fn with_overridden(mut cluster: Cluster, before: Overridden, afterwards: Overridden) -> Cluster {
    cluster.overridden = [before, afterwards];
    cluster
}

#[test]
fn a_change_fails_if_a_dynamic_setting_still_overrides_the_files_at_its_end() {
    let certain = || overridden(true, &[]);
    let stays = || with_overridden(edited(), certain(), certain());
    let watched = [RECORDED, "[watches new]", OVERRIDES];
    expect(&stays(), &script("yes"), &[COMPARES, WARNING, PLAN, &watched, WARNING, FAILS]);
    let unreachable = with_overridden(edited(), certain(), Overridden { is_down: true, ..Overridden::default() });
    expect(&unreachable, &script("yes"), &[COMPARES, WARNING, PLAN, &watched, WARNING, FAILS]);
    let removed = with_overridden(edited(), certain(), Overridden::default());
    expect(&removed, &script("yes"), &[COMPARES, WARNING, PLAN, CARRIED_OUT]);

    let detached = [RECORDED, DETACHED, "[stored new by ada]", "[Succeeded]"];
    expect(&stays(), &Options { detach: true, ..script("yes") }, &[COMPARES, WARNING, PLAN, &detached]);
    let note = "note: apply would exit with 1, because dynamic settings override the configuration";
    expect(&stays(), &script("dry-run"), &[COMPARES, WARNING, PLAN, &[DRY_RUN[0], note, "[Succeeded]"]]);
}

#[test]
fn a_temporary_setting_counts_only_if_no_restart_is_left_to_end_it() {
    let leftover = || overridden(true, &[(Resource::Cluster, "num.io.threads".to_owned())]);
    let ended = with_overridden(edited(), leftover(), Overridden::default());
    expect(&ended, &script("yes"), &[COMPARES, PLAN, CARRIED_OUT]);
    let lasting = with_overridden(Cluster::new(Planned::default()), leftover(), leftover());
    let nothing = format!("nothing to do, {OVERRIDES}");
    let detach = Options { detach: true, ..script("yes") };
    expect(&lasting, &detach, &[COMPARES, WARNING, &[&nothing, "[Failed setting-overridden]"]]);
}

#[test]
fn a_hidden_value_fails_no_change_and_a_job_ignores_the_settings() {
    let unchanged =
        |differs| with_overridden(Cluster::new(Planned::default()), overridden(differs, &[]), Overridden::default());
    let nothing = "nothing to do, but dynamic settings may override the configuration: num.io.threads";
    expect(&unchanged(false), &script("yes"), &[COMPARES, WARNING, &[nothing, "[Succeeded]"]]);
    let even = "nothing to do: the brokers and their disks are as even as racks, free space and partitions allow";
    let job = Options { job: Some(Job::Balance), ..script("yes") };
    expect(&unchanged(true), &job, &[COMPARES, &[even, "[Succeeded]"]]);
}
