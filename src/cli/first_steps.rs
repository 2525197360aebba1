//! Shows the steps of `setup` that come before the plan of `apply` or `upgrade`, and asks for them.
//!
//! Effects: through `common`, the terminal.

use std::cell::{Cell, RefCell};

use crate::workflow::CommandError;
use crate::workflow::setup::SetupPlan;

use super::Exit;
use super::common::{confirm, failed, print};

const UNCHANGED: &str = "nothing was changed";

pub(super) struct FirstSteps {
    is_dry_run: bool,
    yes: bool,
    is_silent: bool,
    shown: RefCell<Vec<String>>,
    has_begun: Cell<bool>,
    /// The exit code without an agreement. A dry run has not seen the plan, so a script must not take it for approved.
    declined: Cell<Exit>,
}

impl FirstSteps {
    pub fn new(is_dry_run: bool, yes: bool, is_silent: bool) -> FirstSteps {
        let (shown, has_begun) = Default::default();
        FirstSteps { is_dry_run, yes, is_silent, shown, has_begun, declined: Cell::new(Exit::TryLater) }
    }

    pub fn agrees_to(&self, plan: &SetupPlan) -> bool {
        let new: Vec<String> = plan.steps().filter(|step| !self.shown.borrow().contains(step)).collect();
        if new.is_empty() {
            return self.has_begun.get();
        }
        self.shown.borrow_mut().extend(new);
        if !self.is_silent {
            print(&plan.to_string());
        }
        let ask = || confirm("set up the nodes?", self.unchanged()).map_err(|exit| self.declined.set(exit)).is_ok();
        let agrees = !self.is_dry_run && (self.yes || ask());
        self.has_begun.set(self.has_begun.get() || agrees);
        agrees
    }

    /// Ends a command whose nodes were not set up.
    pub fn without_agreement(&self) -> Exit {
        if self.is_dry_run && !self.is_silent {
            print("nothing was changed: --dry-run cannot check or plan more before this setup");
        }
        self.declined.get()
    }

    pub fn shown(&self) -> Vec<String> {
        self.shown.borrow().clone()
    }

    /// What a command says if it ends before its plan has begun.
    pub fn unchanged(&self) -> &'static str {
        if self.has_begun.get() { "nothing was changed after the setup" } else { UNCHANGED }
    }

    pub fn failed(&self, error: CommandError) -> Exit {
        failed(&match error {
            CommandError::Failed(text) => CommandError::Failed(text.replace(UNCHANGED, self.unchanged())),
            other => other,
        })
    }
}
