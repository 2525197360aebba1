//! Where a release of Kafka and its checksum are, and whether a download is that release. `curl` transfers the files.
//!
//! Effects: downloads; writes one file, and remarks to stderr.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, IsTerminal};
use std::path::Path;

use crate::config::{KafkaConfig, is_url, is_version};
use crate::logs::oneshot;
use crate::machine::programs::Programs;
use crate::model::Priority;

use super::archive::{MAX_BYTES, archive, check_gzip, checksum, sha512};
use super::{curl, known_sums};

/// The end of the links on Kafka's download page. They redirect to a server, and have no checksum beside them. Other
/// queries are refused, because they may have a login.
const LINK_QUERY: &str = "?action=download";
/// It has all releases. Apache's main server has only the latest ones.
const APACHE_ARCHIVE: &str = "https://archive.apache.org/";
/// A file with a checksum has 200 bytes, but an error page in its place is longer.
const MAX_CHECKSUM_BYTES: u64 = 1 << 20;

/// A release to download.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Download {
    pub(crate) version: String,
    /// The places of the archive, in the order in which they are tried.
    pub(super) urls: Vec<String>,
    /// The places of the archive on the mirrors.
    mirrored: Vec<String>,
    /// Without it, the checksum is in a file `.sha512` beside the archive.
    known: Option<(Origin, String)>,
}

/// Where a checksum is from that no server has a part in. The first that has one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Option,
    Configuration,
    BuiltIn,
}

/// The version that a value of `--kafka` names: `4.4.0`, or a path or URL that ends like `kafka_2.13-4.4.0.tgz`.
pub(crate) fn named_version(given: &Path) -> Option<&str> {
    let in_name = || Some(given.file_name()?.to_str()?.strip_prefix("kafka_")?.split_once('-')?.1);
    given
        .to_str()
        .filter(|text| is_version(text))
        .or_else(|| Some(in_name()?.trim_end_matches(LINK_QUERY).trim_end_matches(".tgz")))
}

impl Download {
    /// The version that a value of `--kafka` asks to download; `None` for a file.
    pub(crate) fn version_of(given: &Path) -> Result<Option<&str>, String> {
        let text = given.to_str().unwrap_or_default();
        if !is_version(text) && !text.contains("://") {
            return Ok(None);
        }
        // The steps are shown before the download, so the name must tell the version.
        let is_valid = is_version(text) || is_url(text.strip_suffix(LINK_QUERY).unwrap_or(text));
        match named_version(given).filter(|version| is_version(version) && is_valid) {
            Some(version) => Ok(Some(version)),
            None => Err("expected a URL with https:// or http:// that ends like /kafka_2.13-4.4.0.tgz; \
                         a login belongs into ~/.netrc"
                .to_owned()),
        }
    }

    /// What a value of `--kafka` asks to download; `None` for a file.
    pub(crate) fn of(given: &Path, kafka: &KafkaConfig, sha512: Option<&str>) -> Result<Option<Download>, String> {
        let Some(version) = Download::version_of(given)? else { return Ok(None) };
        let text = given.to_str().unwrap_or_default();
        let path = text.strip_suffix(LINK_QUERY).unwrap_or(text);
        let name = path.rsplit_once('/').map_or(format!("kafka_2.13-{version}.tgz"), |it| it.1.to_owned());
        let on_mirror = |mirror: &String| format!("{}/{version}/{name}", mirror.trim_end_matches('/'));
        let mirrored = Vec::from_iter(kafka.mirrors.iter().map(on_mirror));
        let urls = if is_version(text) { mirrored.clone() } else { vec![text.to_owned()] };
        let sums = [
            (Origin::Option, sha512),
            (Origin::Configuration, kafka.sha512.get(version).map(String::as_str)),
            (Origin::BuiltIn, known_sums::of(&name)),
        ];
        let known = sums.into_iter().find_map(|(origin, sum)| Some((origin, sum?.to_owned())));
        Ok(Some(Download { version: version.into(), urls, mirrored, known }))
    }

    /// Why none of the URLs can be used, whatever the servers reply.
    pub(super) fn obstacle(&self) -> Option<String> {
        let is_unverifiable = |url: &String| self.known.is_none() && self.beside_checksums(url).is_empty();
        self.urls.iter().all(is_unverifiable).then(|| self.unverifiable())
    }

    /// Writes the archive to `file`, from the first URL that delivers it intact.
    pub(super) fn fetch(&self, file: &Path, programs: &mut dyn Programs) -> Result<(), String> {
        let mut errors = Vec::new();
        for url in &self.urls {
            let expected = self.expected_checksum(url, file);
            let shows_progress = io::stderr().is_terminal();
            let checked = expected.and_then(|expected| {
                if !errors.is_empty() {
                    oneshot::print(Priority::Info, &fallback_note(url));
                }
                curl::fetch(url, file, MAX_BYTES, shows_progress)?;
                self.check(file, &expected, programs).map_err(|why| format!("{url} is refused: {why}"))
            });
            match checked {
                Ok(()) => return Ok(()),
                Err(error) => errors.push(error),
            }
        }
        Err(format!(
            "cannot download Kafka {}:\n  {}\n  help: --kafka also takes a URL or an archive; on a node, [kafka] mirrors names other servers",
            self.version,
            errors.join("\n  ")
        ))
    }

    /// Where the checksum comes from, for the list of steps.
    pub(super) fn source_of_checksum(&self) -> &'static str {
        match &self.known {
            Some((Origin::Option, _)) => "--sha512",
            Some((Origin::Configuration, _)) => "[kafka.sha512]",
            Some((Origin::BuiltIn, _)) => "Apache's SHA-512, which is built in",
            None if self.urls.iter().any(|url| url.ends_with(LINK_QUERY)) => "the .sha512 on [kafka] mirrors",
            None => "the .sha512 beside it",
        }
    }

    fn expected_checksum(&self, url: &str, scratch: &Path) -> Result<String, String> {
        if let Some((_, sum)) = &self.known {
            return Ok(sum.clone());
        }
        let places = self.beside_checksums(url);
        if places.is_empty() {
            return Err(format!("{url}: {}", self.unverifiable()));
        }
        let mut errors = Vec::new();
        if url.ends_with(LINK_QUERY) {
            errors.push(format!("{url}: no mirror has its checksum; give that to --sha512"));
        }
        for place in places {
            match published_checksum(place, scratch) {
                Ok(sum) => return Ok(sum),
                Err(error) => errors.push(error),
            }
        }
        Err(errors.join("\n  "))
    }

    /// The archives whose `.sha512` counts for `url`. Over plain HTTP, any host on the way could replace both files.
    fn beside_checksums<'a>(&'a self, url: &'a str) -> Vec<&'a str> {
        let mut places =
            if url.ends_with(LINK_QUERY) { self.mirrored.iter().map(String::as_str).collect() } else { vec![url] };
        places.retain(|place| place.starts_with("https://"));
        places
    }

    fn unverifiable(&self) -> String {
        format!(
            "no SHA-512 of Kafka {} is known, and one from an http:// server could be forged; check the version, and \
             use https://, or give Apache's value to --sha512 or [kafka.sha512]",
            self.version
        )
    }

    fn check(&self, file: &Path, expected: &str, programs: &mut dyn Programs) -> Result<(), String> {
        check_gzip(file)?;
        // tar reads only a file with the right checksum.
        let sum = sha512(file, programs)?;
        if sum != expected {
            let help = match self.known {
                Some((Origin::BuiltIn, _)) => "; if it is your own build, give its value to --sha512 or [kafka.sha512]",
                Some((Origin::Option | Origin::Configuration, _)) | None => "",
            };
            return Err(format!("its SHA-512 is {sum}, but should be {expected}{help}"));
        }
        let found = archive(file, programs)?;
        if found.version != self.version {
            return Err(format!("it contains Kafka {}, not {}", found.version, self.version));
        }
        Ok(())
    }
}

fn published_checksum(archive_url: &str, scratch: &Path) -> Result<String, String> {
    let url = format!("{archive_url}.sha512");
    curl::fetch(&url, scratch, MAX_CHECKSUM_BYTES, false)?;
    let text = fs::read_to_string(scratch).unwrap_or_default();
    checksum(&text).map_err(|_| format!("{url}: the reply is no SHA-512; it may be the error page of a proxy"))
}

/// What the operator reads before a download from another server than the first.
fn fallback_note(url: &str) -> String {
    match url.starts_with(APACHE_ARCHIVE) {
        true => format!("downloading {url}; Apache's archive is slow, so this can take an hour"),
        false => format!("downloading {url}, because the mirrors before it have failed"),
    }
}
