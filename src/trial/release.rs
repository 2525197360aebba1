//! Which Kafka `kafka-node try` runs, and how it gets into the user's cache.
//!
//! Effects: looks for Java, and reads the given Kafka; through `setup`, downloads and unpacks it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::{Path, PathBuf};

use nix::fcntl::FlockArg;

use crate::config::{Config, KRAFT_RELEASE};
use crate::machine::host::{HostRoot, release_in};
use crate::machine::java;
use crate::machine::programs::SystemPrograms;
use crate::model::Role;
use crate::plan::java_flags::{JavaSupport, advised_release, judge_java_for};
use crate::setup::{self, Download, Machine, PROGRAM_LIMIT};

use super::{Request, cannot, differs, lock};

const INSTALL_JAVA: &str = "help: install Java 17 or later (apt install default-jre-headless, or dnf install \
                            java-21-openjdk-headless); without root, unpack one and set JAVA_HOME";

pub(crate) struct Release {
    pub version: String,
    /// Where it is, or will be.
    pub home: PathBuf,
}

impl Release {
    /// The release of `--kafka`, or else the latest one that this machine's Java can run.
    pub(super) fn for_new(request: &Request, cache: &Path) -> Result<Release, String> {
        let java = java::newest(&HostRoot::machine()).ok_or_else(|| {
            format!("Kafka needs Java, but there is none in JAVA_HOME, /usr/lib/jvm or PATH\n  {INSTALL_JAVA}")
        })?;
        let advised = advised_release(java, Role::Controller).unwrap_or(KRAFT_RELEASE);
        let release = match &request.kafka {
            Some(given) => Release::named(given, cache)?,
            None => Release::in_cache(advised, cache),
        };
        match judge_java_for(Some(&release.version), java, None) {
            JavaSupport::Good | JavaSupport::Untested(_) => Ok(release),
            JavaSupport::Refused(why) => Err(format!("{why}\n  {INSTALL_JAVA}")),
        }
    }

    /// The release with which a kept cluster was created. The cache may have been emptied since.
    pub(super) fn of_kept(config: &Config, request: &Request, cache: &Path) -> Result<Release, String> {
        let home = &config.kafka.home;
        let by_name = || Some(home.strip_prefix(cache).ok()?.to_str()?.strip_prefix("kafka-")?.to_owned());
        let version = release_in(home).or_else(by_name).ok_or_else(|| {
            format!("{} has no Kafka any more: put it back, or correct [kafka] home in conf.d", home.display())
        })?;
        match &request.kafka {
            Some(given) if Release::named(given, cache)?.version != version => Err(differs("--kafka", version)),
            Some(_) | None => Ok(Release { version, home: home.clone() }),
        }
    }

    fn named(given: &Path, cache: &Path) -> Result<Release, String> {
        let refuse = |why: String| format!("--kafka {}: {why}", given.display());
        if given.is_dir() {
            let version = release_in(given).ok_or_else(|| refuse("it has no libs/kafka_*.jar".to_owned()))?;
            return Ok(Release { version, home: given.canonicalize().map_err(cannot("read", given))? });
        }
        let version = match Download::version_of(given).map_err(refuse)? {
            Some(version) => version.to_owned(),
            None => setup::version_in_archive(&absolute(given)?, &mut SystemPrograms(PROGRAM_LIMIT)).map_err(refuse)?,
        };
        Ok(Release::in_cache(&version, cache))
    }

    fn in_cache(version: &str, cache: &Path) -> Release {
        Release { version: version.to_owned(), home: cache.join(format!("kafka-{version}")) }
    }

    /// Downloads or unpacks the release, unless it is there.
    pub(super) fn install(
        &self,
        config: &Config,
        request: &Request,
        cache: &Path,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), String> {
        let given = request.kafka.as_deref().unwrap_or(Path::new(&self.version));
        let is_there = release_in(&self.home).is_some();
        // An archive is compared with the cache, which may have another build of that version.
        if !self.home.starts_with(cache) || (is_there && !given.is_file()) {
            return Ok(());
        }
        let download = Download::of(given, &config.kafka, request.sha512.as_deref())?;
        if !is_there {
            let verb = if download.is_some() { "downloading" } else { "unpacking" };
            report(&format!("{verb} Kafka {} into {}", self.version, self.home.display()));
        }
        let _only_one = lock(&cache.join("download.lock"), FlockArg::LockExclusive)?;
        let archive = download.is_none().then(|| absolute(given)).transpose()?;
        let request = setup::Request { archive, download, sha512: request.sha512.clone(), ..Default::default() };
        let (root, programs) = (&HostRoot::machine(), &mut SystemPrograms(PROGRAM_LIMIT));
        Machine { config, request: &request, root, programs }.install_release()
    }
}

/// The programs that read an archive have another working directory.
fn absolute(archive: &Path) -> Result<PathBuf, String> {
    std::path::absolute(archive).map_err(cannot("read", archive))
}
