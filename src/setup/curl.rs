//! Transfers one file with the machine's curl, which knows the machine's proxy and certificate authorities. A transfer
//! that breaks continues where it has stopped.
//!
//! Effects: runs curl with the operator's environment, which shows its progress on the terminal; writes one file, and
//! remarks to stderr; sleeps between attempts.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::thread;
use std::time::Duration;

use crate::logs::oneshot;
use crate::machine::programs::find;
use crate::model::Priority;

pub(super) const NO_CURL: &str = "curl is not installed: install it, or give the archive to --kafka";
/// The seconds before each further attempt. They begin again whenever an attempt gets further than all before it.
const PAUSES: [u64; 4] = [1, 2, 5, 10];
/// For a server that sends only a few bytes each time.
const MOST_ATTEMPTS: usize = 100;
/// curl's exit code if the server ignores a range.
const NO_RANGES: i32 = 33;

/// Replaces `file` by the content of `url`. Fails at once if not even the first byte arrives.
pub(super) fn fetch(url: &str, file: &Path, max_bytes: u64, shows_progress: bool) -> Result<(), String> {
    let mut transfer = Transfer { url, file, max_bytes, shows_progress, received: 0 };
    let mut furthest = 0;
    let mut pauses = [].iter();
    for _ in 0..MOST_ATTEMPTS {
        let mut output = transfer.proceed()?;
        if output.status.code() == Some(NO_RANGES) {
            transfer.received = 0;
            output = transfer.proceed()?;
        }
        if output.status.success() {
            return Ok(());
        }
        if transfer.received > furthest {
            furthest = transfer.received;
            pauses = PAUSES.iter();
        }
        let failure = failure(url, &output);
        // Without an exit code, a signal has stopped curl.
        let (Some(seconds), Some(_)) = (pauses.next(), output.status.code()) else { return Err(failure) };
        oneshot::print(Priority::Warning, &format!("{failure}; continuing in {seconds} s"));
        thread::sleep(Duration::from_secs(*seconds));
    }
    Err(format!("{url}: the connection broke {MOST_ATTEMPTS} times"))
}

struct Transfer<'a> {
    url: &'a str,
    file: &'a Path,
    max_bytes: u64,
    shows_progress: bool,
    /// The length of the file.
    received: u64,
}

impl Transfer<'_> {
    /// Requests the rest of the file. Fails only if another attempt cannot help.
    fn proceed(&mut self) -> Result<Output, String> {
        let unwritable = |error| format!("cannot write {}: {error}", self.file.display());
        let mut file = File::options().create(true).append(true).open(self.file).map_err(unwritable)?;
        file.set_len(self.received).map_err(unwritable)?;
        let mut child = self.command()?.spawn().map_err(|error| format!("cannot start curl: {error}"))?;
        // Before curl 8.4, --max-filesize does not limit a reply of unknown length. curl exits when the pipe closes.
        let room = self.max_bytes - self.received;
        let copied = child.stdout.take().map_or(Ok(0), |body| io::copy(&mut body.take(room), &mut file));
        let output = child.wait_with_output().map_err(|error| format!("cannot wait for curl: {error}"))?;
        self.received += copied.map_err(unwritable)?;
        if self.received == self.max_bytes {
            return Err(format!("{}: the reply is longer than {} MiB", self.url, self.max_bytes >> 20));
        }
        Ok(output)
    }

    /// Uses only options of curl 7.29, which CentOS 7 has.
    fn command(&self) -> Result<Command, String> {
        let mut curl = Command::new(find("curl").ok_or(NO_CURL)?);
        let redirects = if self.url.starts_with("https:") { "=https" } else { "=http,https" };
        curl.args(["--fail", "--globoff", "--netrc-optional", "--location", "--proto-redir", redirects]);
        // Apache's archive can take an hour, so only a stalled download ends.
        curl.args(["--connect-timeout", "30", "--speed-limit", "1000", "--speed-time", "60"]);
        if self.received > 0 {
            curl.args(["--continue-at", &self.received.to_string()]);
        }
        curl.args(["--url", self.url]).stdin(Stdio::null()).stdout(Stdio::piped());
        match self.shows_progress {
            true => curl.arg("--progress-bar").stderr(Stdio::inherit()),
            false => curl.args(["--silent", "--show-error"]).stderr(Stdio::piped()),
        };
        Ok(curl)
    }
}

fn failure(url: &str, output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stderr);
    let cause = match output.status.code() {
        Some(22) if said.contains("404") && url.ends_with(".sha512") => {
            "not found; check the version, or, if the server has no checksums, run kafka-node setup with --kafka and --sha512"
        }
        Some(22) => "the server does not have it, or refuses the request",
        Some(5..=7 | 28) => "no connection; if this machine needs a proxy, check https_proxy, which sudo may remove",
        Some(18 | 52 | 56) => "the connection was closed too early",
        Some(51 | 60 | 77) => "the certificate is not trusted; add its CA to this machine, or set CURL_CA_BUNDLE",
        _ => "the download failed",
    };
    let said = said.lines().next().map_or_else(|| format!("curl: {}", output.status), str::to_owned);
    format!("{url}: {cause} ({said})")
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    use super::*;

    #[test]
    fn a_missing_checksum_names_the_version_as_the_likely_cause() {
        let stderr = b"curl: (22) The requested URL returned error: 404".to_vec();
        let output = Output { status: ExitStatus::from_raw(22 << 8), stdout: Vec::new(), stderr };
        let said = failure("https://a/kafka_2.13-4.4.9.tgz.sha512", &output);
        assert!(said.contains("not found; check the version") && said.contains("--sha512"), "{said}");
    }
}
