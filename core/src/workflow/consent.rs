//! Decides whether a command may carry out a step, has to ask first, or must refuse. `apply`, `roll`, `upgrade`,
//! `takeover` and `recover` all decide here.
//!
//! Absent on purpose: the questions and the refusals, which each command words for its own steps.

/// What the command line says, and where the command runs. The default is a script without any option.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consent {
    pub terminal: Terminal,
    pub yes: bool,
    pub dry_run: bool,
    pub allow_irreversible: bool,
    /// `--reversible`, which forbids what cannot be undone.
    pub reversible: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Terminal {
    /// stdin is no terminal.
    #[default]
    Absent,
    /// stdin is a terminal, but stdout is redirected, as in `| tee`. The operator may not see a question.
    InputOnly,
    /// Both are terminals.
    Interactive,
}

/// What needs consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It can be undone.
    Ordinary,
    /// It relies on a check that has given no verdict, and no option accepts that.
    Unchecked,
    /// It cannot be undone, and is part of the plan that the operator has asked for.
    Irreversible,
    /// It cannot be undone, and the operator has asked for something else: a restart loads an edit that deletes records,
    /// for example. Such a command may have no question of its own, so `--allow-irreversible` needs no `--yes`.
    SideEffect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The options confirm the step.
    Given,
    /// The operator's answer decides.
    Ask,
    /// The command would have to ask, but cannot.
    NoTerminal,
    /// The command only shows the step.
    DryRun,
    /// The options forbid the step, or do not suffice and no operator is asked.
    Refused,
}

impl Consent {
    pub fn to(self, step: Step) -> Verdict {
        match step {
            // Also in a dry run, so that a script can test its files.
            Step::Irreversible | Step::SideEffect if self.reversible => Verdict::Refused,
            Step::SideEffect if self.allow_irreversible => Verdict::Given,
            Step::Ordinary | Step::Unchecked | Step::Irreversible | Step::SideEffect if self.dry_run => Verdict::DryRun,
            Step::SideEffect if self.is_attended() => Verdict::Ask,
            Step::SideEffect => Verdict::Refused,
            Step::Ordinary if self.yes => Verdict::Given,
            Step::Irreversible if self.yes && self.allow_irreversible => Verdict::Given,
            Step::Unchecked | Step::Irreversible if self.yes => Verdict::Refused,
            Step::Ordinary | Step::Unchecked | Step::Irreversible => match self.terminal {
                Terminal::Absent => Verdict::NoTerminal,
                Terminal::InputOnly | Terminal::Interactive => Verdict::Ask,
            },
        }
    }

    /// Whether the command acts without showing its plan to a person first. It then must not repeat work that has failed
    /// or was aborted.
    pub fn is_unattended(self) -> bool {
        self.yes && !self.dry_run
    }

    /// Whether the command needs an answer before it acts. Its output then cannot be JSON.
    pub fn needs_answer(self) -> bool {
        !self.yes && !self.dry_run
    }

    /// Whether a person sees a question and expects one. Only then a command asks what a script need not answer.
    pub fn is_attended(self) -> bool {
        self.needs_answer() && self.terminal == Terminal::Interactive
    }
}

impl Step {
    /// What a command names if it has [no terminal](Verdict::NoTerminal).
    pub fn options(self) -> &'static str {
        match self {
            Step::Ordinary | Step::Unchecked => "--yes",
            Step::Irreversible => "--yes --allow-irreversible",
            Step::SideEffect => "--allow-irreversible",
        }
    }
}
