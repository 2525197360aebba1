//! Downloads a release of Kafka with the machine's curl, which knows the machine's proxy and certificate authorities.
//!
//! Effects: runs curl with the operator's environment, which shows its progress on the terminal; writes one file.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::config::is_url;
use crate::machine::programs::{Programs, find};

use super::archive::{MAX_BYTES, archive, check_gzip, checksum, sha512};

pub(super) const NO_CURL: &str = "curl is not installed: install it, or give the archive to --kafka";
/// A file with a checksum has 200 bytes, but an error page in its place is longer.
const MAX_CHECKSUM_BYTES: u64 = 1 << 20;

/// A release to download.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Download {
    pub(crate) version: String,
    /// The places of the archive, in the order in which they are tried.
    pub(super) urls: Vec<String>,
    /// `--sha512`. Without it, the checksum is in the file `.sha512` beside the archive.
    pub(super) sha512: Option<String>,
}

/// The version that a value of `--kafka` names: `4.4.0`, or a path or URL that ends like `kafka_2.13-4.4.0.tgz`.
pub(crate) fn named_version(given: &Path) -> Option<&str> {
    let in_name = || Some(given.file_name()?.to_str()?.strip_prefix("kafka_")?.split_once('-')?.1);
    given.to_str().filter(|text| is_version(text)).or_else(|| Some(in_name()?.trim_end_matches(".tgz")))
}

fn is_version(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    text.split('.').count() == 3 && text.split('.').all(is_number)
}

impl Download {
    /// What a value of `--kafka` asks to download; `None` for a file.
    pub(crate) fn of(given: &Path, mirrors: &[String], sha512: Option<&str>) -> Result<Option<Download>, String> {
        let text = given.to_str().unwrap_or_default();
        let urls = if is_version(text) {
            mirrors.iter().map(|it| format!("{}/{text}/kafka_2.13-{text}.tgz", it.trim_end_matches('/'))).collect()
        } else if text.contains("://") {
            vec![text.to_owned()]
        } else {
            return Ok(None);
        };
        // The steps are shown before the download, so the name must tell the version.
        match named_version(given).filter(|version| is_version(version) && urls.iter().all(|url| is_url(url))) {
            Some(version) => Ok(Some(Download { version: version.into(), urls, sha512: sha512.map(str::to_owned) })),
            None => Err("expected a URL with https:// or http:// that ends like /kafka_2.13-4.4.0.tgz; \
                         a login belongs into ~/.netrc"
                .to_owned()),
        }
    }

    /// Writes the archive to `file`, from the first URL that delivers it intact.
    pub(super) fn fetch(&self, file: &Path, programs: &mut dyn Programs) -> Result<(), String> {
        let mut errors = Vec::new();
        for url in &self.urls {
            let expected = self.sha512.clone().map_or_else(|| published_checksum(url, file), Ok);
            let shows_progress = io::stderr().is_terminal();
            let checked = expected.and_then(|expected| {
                curl(url, file, MAX_BYTES, shows_progress)?;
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

    fn check(&self, file: &Path, expected: &str, programs: &mut dyn Programs) -> Result<(), String> {
        check_gzip(file)?;
        // tar reads only a file with the right checksum.
        let sum = sha512(file, programs)?;
        if sum != expected {
            return Err(format!("its SHA-512 is {sum}, but should be {expected}"));
        }
        let found = archive(file, programs)?;
        if found.version != self.version {
            return Err(format!("it contains Kafka {}, not {}", found.version, self.version));
        }
        Ok(())
    }
}

fn published_checksum(url: &str, scratch: &Path) -> Result<String, String> {
    let url = format!("{url}.sha512");
    curl(&url, scratch, MAX_CHECKSUM_BYTES, false)?;
    let text = fs::read_to_string(scratch).unwrap_or_default();
    checksum(&text).map_err(|_| format!("{url}: the reply is no SHA-512; it may be the error page of a proxy"))
}

/// Uses only options of curl 7.29, which CentOS 7 has.
fn curl(url: &str, file: &Path, max_bytes: u64, shows_progress: bool) -> Result<(), String> {
    let mut curl = Command::new(find("curl").ok_or(NO_CURL)?);
    let redirects = if url.starts_with("https:") { "=https" } else { "=http,https" };
    curl.args(["--fail", "--globoff", "--netrc-optional", "--location", "--proto-redir", redirects]);
    // Apache's archive can take an hour, so only a stalled download ends.
    curl.args(["--connect-timeout", "30", "--speed-limit", "1000", "--speed-time", "60"]);
    curl.args(["--url", url]).stdin(Stdio::null());
    match shows_progress {
        true => curl.arg("--progress-bar").stderr(Stdio::inherit()),
        false => curl.args(["--silent", "--show-error"]).stderr(Stdio::piped()),
    };
    let mut child = curl.stdout(Stdio::piped()).spawn().map_err(|error| format!("cannot start curl: {error}"))?;
    // Before curl 8.4, --max-filesize does not limit a reply of unknown length. curl exits when the pipe closes.
    let copied =
        child.stdout.take().map_or(Ok(0), |body| io::copy(&mut body.take(max_bytes), &mut File::create(file)?));
    let output = child.wait_with_output().map_err(|error| format!("cannot wait for curl: {error}"))?;
    if copied.map_err(|error| format!("cannot write {}: {error}", file.display()))? == max_bytes {
        return Err(format!("{url}: the reply is longer than {} MiB", max_bytes >> 20));
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let cause = match output.status.code() {
        Some(0) => return Ok(()),
        Some(22) if said.contains("404") && url.ends_with(".sha512") => {
            "not found; check the version, or, if the server has no checksums, run kafka-node setup with --kafka and --sha512"
        }
        Some(22) => "the server does not have it, or refuses the request",
        Some(5..=7 | 28) => "no connection; if this machine needs a proxy, check https_proxy, which sudo may remove",
        Some(18 | 52 | 56) => "the connection was closed too early",
        Some(51 | 60 | 77) => {
            "the certificate is not trusted; add its authority to this machine, or set CURL_CA_BUNDLE"
        }
        _ => "the download failed",
    };
    let said = said.lines().next().map_or_else(|| format!("curl: {}", output.status), str::to_owned);
    Err(format!("{url}: {cause} ({said})"))
}
