//! The test of signing in the step `package`: a throwaway key, and the commands of `docs/guides/verify-packages.md`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{GpgHome, PUBLIC_KEY, SIGNATURE, SUMS, Secret, Signer, usable_key};
use crate::package::checksums;
use crate::{files, process};

const CHECKED_KEY: &str = "checked-key.asc";

/// An RSA key with a passphrase, and with a subkey for signing that gpg would prefer, but rpm 4.11 cannot use.
pub fn throwaway_key() -> Result<Secret> {
    let passphrase = "a 'throwaway' $phrase".to_owned();
    let home = GpgHome::new(&passphrase)?;
    let gpg = |args: &[&str]| process::output(home.gpg().args(args));
    gpg(&["--quick-generate-key", "Throwaway <test@example.invalid>", "rsa2048", "sign", "never"])?;
    let fingerprint = usable_key(&gpg(&["--with-colons", "--list-secret-keys"])?)?;
    gpg(&["--quick-add-key", &fingerprint, "ed25519", "sign", "never"])?;
    Ok(Secret { key: gpg(&["--armor", "--export-secret-keys"])?, passphrase })
}

/// Verifies both packages with only the public key of `secret`, to which a forger has appended another one. Then changes
/// them and their checksums, and expects refusals.
pub fn verify_then_change(rpm: &Path, deb: &Path, secret: &Secret) -> Result<()> {
    let out = rpm.parent().context("the RPM has no directory")?;
    let home = GpgHome::new("")?;
    let in_out = |program, args: &[&str]| {
        let mut command = home.command(program);
        command.args(args).current_dir(out);
        command
    };
    let database = format!("--dbpath={}/rpm", home.path.display());
    // Without the digests, which a forger would compute again, only a signature can refuse the package.
    let mut check_rpm = in_out("rpmkeys", &[&database, "--checksig", "--verbose", "--nodigest"]);
    check_rpm.arg(rpm);
    let mut check_signature = in_out("gpg", &["--verify", SIGNATURE, SUMS]);
    let mut check_sums = in_out("sha256sum", &["--check", SUMS]);

    refuses(&mut check_rpm, "NOKEY")?;
    let forged = process::output(Signer::new(&throwaway_key()?)?.home.gpg().args(["--armor", "--export"]))?;
    files::write(out.join(PUBLIC_KEY), files::read(out.join(PUBLIC_KEY))? + &forged)?;
    process::output(&mut in_out("gpg", &["--import", PUBLIC_KEY]))?;
    let fingerprint = Signer::new(secret)?.fingerprint;
    let keys = process::output(&mut in_out("gpg", &["--with-colons", "--fingerprint", &fingerprint]))?;
    ensure!(!keys.contains("\nsub:"), "{PUBLIC_KEY} has a subkey: {keys}");
    let export = ["--armor", "--export-options", "export-minimal", "--export", &fingerprint];
    files::write(out.join(CHECKED_KEY), process::output(&mut in_out("gpg", &export))?)?;
    process::output(&mut in_out("rpmkeys", &[&database, "--import", CHECKED_KEY]))?;
    let trusted = process::output(&mut in_out("rpm", &[&database, "--query", "gpg-pubkey"]))?;
    ensure!(trusted.lines().count() == 1, "rpm trusts the forger's key too: {trusted}");
    // rpmkeys also succeeds for a package without a signature.
    let said = process::output(&mut check_rpm)?;
    for signature in ["Header V4 RSA/SHA256 Signature", "V4 RSA/SHA256 Signature"] {
        let is_accepted = |line: &str| line.trim_start().starts_with(signature) && line.ends_with(": OK");
        ensure!(said.lines().any(is_accepted), "the RPM lacks a valid \"{signature}\": {said}");
    }
    process::output(&mut check_signature)?;
    process::output(&mut check_sums)?;

    for package in [rpm, deb] {
        let mut bytes = fs::read(package)?;
        *bytes.last_mut().context("the package is empty")? ^= 1;
        files::write(package, bytes)?;
        refuses(&mut check_sums, &format!("{}: FAILED", package.file_name().unwrap_or_default().display()))?;
    }
    refuses(&mut check_rpm, "BAD")?;
    files::write(out.join(SUMS), checksums(out)?)?;
    process::output(&mut check_sums)?;
    refuses(&mut check_signature, "BAD signature")
}

fn refuses(command: &mut Command, reason: &str) -> Result<()> {
    let said = process::capture(command)?;
    let is_refused = !said.status.success() && (said.out.contains(reason) || said.err.contains(reason));
    ensure!(is_refused, "{command:?} must fail with {reason:?}, but exited ({}): {}", said.status, said.summary());
    Ok(())
}
