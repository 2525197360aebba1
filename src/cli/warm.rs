//! `kafka-node warm`: creates the class data archives of all services now.
//!
//! Effects: runs Java, writes below `cache_dir`, as the owner of that directory.

use crate::config::Config;
use crate::jvm::archive::{Archive, OLDEST_JAVA};
use crate::machine::owner::become_owner_of;

use super::Exit;
use super::common::{fail, print, print_error};
use super::plan::supervisor_plan;

pub(super) fn warm(config: Config) -> Exit {
    let plan = match supervisor_plan(config) {
        Ok(plan) => plan,
        Err(error) => return fail(Exit::No, &error),
    };
    let paths = &plan.config.paths;
    // The service could not use a cache that root has created.
    let owned = if paths.cache_dir.exists() { &paths.cache_dir } else { &paths.state_dir };
    if let Err(error) = become_owner_of(owned) {
        return fail(
            Exit::No,
            &format!("cannot run as the owner of {}: {error}; run this command as that user", owned.display()),
        );
    }
    let is_cancelled = || false;
    let mut exit = Exit::Yes;
    for service in &plan.services {
        let role = service.role();
        let made = match Archive::of(&plan, service) {
            None if plan.facts.java.major < OLDEST_JAVA => Ok(format!(
                "no class data archive, because Java {} cannot create one; the service works without it, but starts more slowly",
                plan.facts.java.version
            )),
            None => {
                Ok("no class data archive, because jvm_options turn off class data sharing or select another archive"
                    .to_owned())
            }
            Some(archive) if archive.file.is_file() => Ok(format!("{} exists", archive.file.display())),
            Some(archive) => archive
                .create_and_remove_outdated(service, is_cancelled)
                .map(|()| format!("{} was created; the next start uses it", archive.file.display())),
        };
        match made {
            Ok(result) => drop(print(&format!("{role}: {result}"))),
            Err(error) => {
                print_error(&format!("{role}: {error}"));
                exit = Exit::No;
            }
        }
    }
    exit
}
