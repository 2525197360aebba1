//! The step that lets the service, and no other user, read this node's bundle.
//!
//! The service owns the files, with the modes that `cert create` gives them. So a copy over them keeps them readable,
//! whether or not it preserves modes.
//!
//! Effects: reads the owners and modes of files.

use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::security::bundle::{FILES, REMEDY, lacks};

use super::step::Action;
use super::{Machine, SetupStep, State};

impl Machine<'_> {
    pub(super) fn bundle(&self, owner: Option<(u32, u32)>) -> SetupStep {
        let (bundle, why) = (&self.config.security.bundle, "[security] bundle: only the service may read its secrets");
        let step = |state, detail: &str| SetupStep::new(format!("bundle {}", bundle.display()), why, state, detail);
        if self.root.is_system_directory(bundle) || self.config.origin.source().path.starts_with(bundle) {
            return step(State::Cannot, "the bundle needs a directory of its own");
        }
        if let Some(problem) = lacks(&self.root.at(bundle)) {
            return step(State::Cannot, &format!("it {problem}: {REMEDY}"));
        }
        let (mut actions, mut by_hand) = (Vec::new(), Vec::new());
        for parent in bundle.ancestors().skip(1).filter(|it| it.parent().is_some()) {
            let (Ok(meta), shown) = (fs::metadata(self.root.at(parent)), parent.to_string_lossy()) else { continue };
            let enter = match owner {
                Some((uid, _)) if uid == meta.uid() => 0o100,
                Some((_, gid)) if gid == meta.gid() => 0o010,
                _ => 0o001,
            };
            // No other group may lose its access.
            let may_change = (meta.gid() == 0 || meta.mode() & 0o070 == 0)
                && !(self.root.is_system_directory(parent) || parent.starts_with("/home"));
            if meta.mode() & enter == 0 && may_change {
                actions.extend([Action::run(&["chmod", "g=x", &shown]), Action::run(&["chown", ":kafka", &shown])]);
            } else if meta.mode() & enter == 0 {
                by_hand.push(format!("let the user kafka enter {shown}"));
            }
        }
        for (path, mode) in FILES.iter().map(|name| (bundle.join(name), 0o600)).chain([(bundle.clone(), 0o700)]) {
            let (place, shown) = (self.root.at(&path), path.to_string_lossy());
            match fs::metadata(&place) {
                Err(error) => return step(State::Left, &format!("cannot read {shown}: {error}")),
                Ok(meta) if (Some((meta.uid(), meta.gid())), meta.mode() & 0o777) == (owner, mode) => {}
                // The service could have made a link to a file of root.
                Ok(meta) if place.is_symlink() || meta.is_file() && meta.nlink() > 1 => {
                    by_hand.push(format!("{shown} is a link: make sure that only the user kafka can read it"));
                }
                Ok(_) => actions.extend([
                    Action::run(&["chmod", &format!("{mode:o}"), &shown]),
                    Action::run(&["chown", "--no-dereference", "kafka:kafka", &shown]),
                ]),
            }
        }
        match (actions.is_empty(), by_hand.is_empty()) {
            (true, true) => step(State::Already, "only the user kafka can read it"),
            (true, false) => step(State::Left, &by_hand.join("; ")),
            (false, _) => SetupStep { actions, warnings: by_hand, ..step(State::Change, "an owner or a mode differs") },
        }
    }
}
