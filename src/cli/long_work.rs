//! What `apply` and `upgrade` print before their work begins: the steps of `setup` that come first, a refusal, and with
//! `--json` one object about all of that.
//!
//! Effects: through `common`, the terminal.

use std::cell::{Cell, RefCell};

use serde::Serialize;

use crate::apply::overridden::OverriddenProperty;
use crate::model::{Objection, ObjectionCode};
use crate::upgrade::stages::features::FeatureChange;
use crate::workflow::CommandError;
use crate::workflow::consent::{Consent, Step};
use crate::workflow::setup::SetupPlan;

use super::Exit;
use super::common::{fail, print, require};

const UNCHANGED: &str = "nothing was changed";

/// The plan as `--json` prints it. Fields may be added, but never renamed.
#[derive(Default, Serialize)]
pub(super) struct PlanJson {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub features: Vec<FeatureChange>,
    pub irreversible: Vec<String>,
    pub notes: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overridden: Vec<OverriddenProperty>,
    pub refusals: Vec<Objection>,
    pub steps: Vec<StepJson>,
}

#[derive(Serialize)]
pub(super) struct StepJson {
    pub reason: String,
    pub step: String,
}

#[derive(Serialize)]
struct Printed {
    changed: bool,
    #[serde(flatten)]
    plan: PlanJson,
}

pub(super) struct Opening {
    consent: Consent,
    is_json: bool,
    /// The steps of `setup`.
    shown: RefCell<Vec<String>>,
    has_begun: Cell<bool>,
    /// The exit code without an agreement. A dry run has not seen the plan, so a script must not take it for approved.
    declined: Cell<Exit>,
}

impl Opening {
    /// Fails if `--json` would have to ask.
    pub fn new(consent: Consent, is_json: bool) -> Result<Opening, Exit> {
        if is_json && consent.needs_answer() {
            return Err(fail(Exit::Usage, "nothing was changed: --json needs --yes or --dry-run"));
        }
        let declined = Cell::new(Exit::TryLater);
        Ok(Opening { consent, is_json, shown: RefCell::default(), has_begun: Cell::new(false), declined })
    }

    /// Prints a line for a person.
    pub fn tell(&self, text: &str) {
        if !self.is_json {
            print(text);
        }
    }

    pub fn agrees_to(&self, plan: &SetupPlan) -> bool {
        let new: Vec<String> = plan.steps().filter(|step| !self.shown.borrow().contains(step)).collect();
        if new.is_empty() {
            return self.has_begun.get();
        }
        self.shown.borrow_mut().extend(new);
        self.tell(&plan.to_string());
        if self.consent.dry_run {
            return false;
        }
        let answer = require(self.consent, Step::Ordinary, "set up the nodes?", self.unchanged());
        let agrees = answer.map_err(|exit| self.declined.set(exit)).is_ok();
        self.has_begun.set(self.has_begun.get() || agrees);
        agrees
    }

    /// Ends a command whose nodes were not set up.
    pub fn without_agreement(&self) -> Exit {
        if self.consent.dry_run {
            self.tell("nothing was changed: --dry-run cannot check or plan more before this setup");
        }
        self.declined.get()
    }

    /// What a command says if it ends before its plan has begun.
    pub fn unchanged(&self) -> &'static str {
        if self.has_begun.get() { "nothing was changed after the setup" } else { UNCHANGED }
    }

    /// With `--json`, prints `plan` after the steps of `setup`.
    pub fn print_json(&self, mut plan: PlanJson) {
        if !self.is_json {
            return;
        }
        if !self.has_begun.get() && !self.shown.borrow().is_empty() && plan.refusals.is_empty() {
            plan.refusals.push(ObjectionCode::SetupNeeded.because("nothing more can be planned before these steps"));
        }
        let step = |step: &String| StepJson { step: step.clone(), reason: "the change needs it".to_owned() };
        plan.steps.splice(..0, self.shown.borrow().iter().map(step));
        // Work whose reply was lost may have begun.
        let may_have_begun = plan.refusals.iter().any(|it| it.is(ObjectionCode::OutcomeUnknown));
        let printed = Printed { changed: may_have_begun || !plan.steps.is_empty(), plan };
        print(&serde_json::to_string_pretty(&printed).unwrap_or_default());
    }

    /// Prints why long work has not begun or obeyed, and returns the exit code.
    pub fn failed(&self, error: &CommandError) -> Exit {
        let exit = match error {
            CommandError::Unavailable(_) => Exit::Unavailable,
            CommandError::TryLater(_) => Exit::TryLater,
            CommandError::Failed { objections, .. }
                if objections.iter().any(|it| it.is(ObjectionCode::BrokerUnknown)) =>
            {
                Exit::Usage
            }
            CommandError::Failed { .. } | CommandError::Declined => Exit::No,
        };
        self.print_json(PlanJson { refusals: error.objections(), ..PlanJson::default() });
        fail(exit, &error.to_string().replace(UNCHANGED, self.unchanged()))
    }
}
