//! What `roll`, `upgrade`, `apply abort` and `apply resume` do about a loss that the operator has not asked for.

use std::cell::RefCell;

use kafka_node_core::apply::securing::closing::{SuperNames, check_clients, check_users};
use kafka_node_core::apply::securing::old_port::OldPort;
use kafka_node_core::apply::side_effects::{Deletions, of_abort, of_restarts};
use kafka_node_core::workflow::CommandError;
use kafka_node_core::workflow::consent::Terminal::{Absent, InputOnly, Interactive};
use kafka_node_core::workflow::consent::{Consent, Terminal};

use crate::builder::three_nodes;
use crate::consent::consent;

const LOSS: &str = "THIS CANNOT BE UNDONE:\n    it is deleted";
const EDIT: &str = "the nodes would load an edit of the configuration that is not in effect yet";
const HELP: &str = "  help: correct the configuration on all nodes; if this is intended, add --allow-irreversible";

/// What is printed and asked, and in the last place whether the nodes may load the files.
fn restart(losses: &[&str], is_complete: bool, consent: Consent, answer: bool) -> Vec<String> {
    let config = three_nodes();
    let sentences = losses.iter().map(|it| (*it).to_owned()).collect();
    let transcript = RefCell::new(Vec::new());
    let tell = |text: &str| transcript.borrow_mut().push(text.to_owned());
    let agrees = |question: &str| {
        tell(&format!("[asks] {question}"));
        answer
    };
    match of_restarts(&config, Deletions { sentences, is_known: true, is_complete }, consent, &tell, &agrees) {
        Ok(examined) if examined.fingerprint.as_ref() == Some(&config.fingerprint) => tell("[may load]"),
        Ok(_) => tell("[each node checks]"),
        Err(error) => tell(&format!("[error] {error}")),
    }
    transcript.into_inner()
}

#[test]
fn a_restart_loads_a_deleting_edit_only_after_an_answer_or_with_the_option() {
    let run = |terminal, options, answer| restart(&["it is deleted"], true, consent(terminal, options), answer);
    let asks = format!("[asks] {EDIT}\n{LOSS}\nload this edit?");
    assert_eq!(run(Interactive, "", true), [&asks, "[may load]"]);
    assert_eq!(run(Interactive, "", false), [&asks, "[error] nothing was changed"]);
    assert_eq!(run(Absent, "allow", false), [&format!("{EDIT}\n{LOSS}"), "[may load]"]);
    let refusal = format!("[error] nothing was changed: irreversible: {EDIT}\n{LOSS}\n{HELP}");
    for (terminal, options) in [(Interactive, "yes"), (InputOnly, ""), (Absent, "")] {
        assert_eq!(run(terminal, options, true), [refusal.as_str()], "{terminal:?} {options}");
    }
    let note = format!("{EDIT}\n{LOSS}\nnote: --yes does not confirm that\n{HELP}");
    assert_eq!(run(Absent, "dry-run yes", false), [&note, "[may load]"]);
}

#[test]
fn a_broker_that_has_not_told_its_settings_leaves_the_check_to_each_node() {
    let run = |is_complete, options| restart(&[], is_complete, consent(Interactive, options), true);
    assert_eq!(run(true, "yes"), ["[may load]"]);
    assert_eq!(run(false, ""), ["[each node checks]"]);
    assert_eq!(run(false, "yes"), ["[each node checks]"]);
    assert_eq!(run(false, "allow"), ["[may load]"]);
}

#[test]
fn an_abort_deletes_users_only_after_an_answer_or_with_the_option() {
    let abort = |terminal: Terminal, options, answer| {
        let agrees = |question: &str| {
            assert_eq!(question, format!("{LOSS}\ngo back?"));
            answer
        };
        of_abort(Some("it is deleted".to_owned()), consent(terminal, options), &agrees).map_err(|it| it.to_string())
    };
    assert_eq!(abort(Interactive, "", true), Ok(()));
    assert_eq!(abort(Interactive, "", false), Err("nothing was changed".to_owned()));
    assert_eq!(abort(Absent, "allow", false), Ok(()));
    let help = "if this is intended, add --allow-irreversible; to stop the change for now: kafka-node apply pause";
    assert_eq!(abort(Absent, "", true), Err(format!("nothing was changed: irreversible: {LOSS}\n  help: {help}")));
    assert_eq!(of_abort(None, consent(Absent, ""), &|_| false), Ok(()));
}

#[test]
fn force_closes_the_old_ports_in_doubt_but_not_beside_a_user_with_the_name_of_a_super_user() {
    let kind = |result| match result {
        Ok(()) => "closes",
        Err(CommandError::TryLater(_)) => "later",
        Err(_) => "refused",
    };
    let of_users = |names: fn() -> SuperNames| [false, true].map(|force| kind(check_users(names(), force)));
    assert_eq!(of_users(|| SuperNames::Unused), ["closes", "closes"]);
    assert_eq!(of_users(|| SuperNames::Unknown("timed out".to_owned())), ["later", "closes"]);
    assert_eq!(of_users(|| SuperNames::Used("admin".to_owned())), ["refused", "refused"]);
    let of_clients = |at| {
        let old = OldPort { at, watched_since: Some(0), ..OldPort::default() };
        [false, true].map(|force| kind(check_clients(&old, force)))
    };
    assert_eq!(of_clients(299), ["later", "closes"]);
    assert_eq!(of_clients(300), ["closes", "closes"]);
}
