//! The decisions against hand-written facts, snapshots and random inputs. These tests need nothing but cargo, and
//! compile nothing of `src`.

mod apply;
mod assessment;
#[allow(dead_code)] // each test program needs a part of it
#[path = "../../../tests/support/builder.rs"]
mod builder;
mod codes_and_words;
#[path = "../../../tests/support/codes_in_source.rs"]
mod codes_in_source;
mod consent;
mod deleting_edit;
mod handover;
mod moves;
mod placement;
mod rebuild;
mod recover;
mod recover_consent;
mod release_faults;
mod retention;
mod safety;
mod shared_topic;
mod states;
mod upgrade;
mod upgrade_settings;
