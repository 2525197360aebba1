//! The words for a jar that Java skips, and for a Java that lacks a part. `check` and the cause of an exit share them.

use std::path::Path;

use crate::machine::jars::{BadJar, Fault};
use crate::model::{Cure, Signature};

use super::{Finding, Weight};

/// The code of the row in `logs/signatures.toml`.
pub(crate) const JAVA_INCOMPLETE: &str = "java-incomplete";

static NOT_PERMITTED: Signature = Signature {
    code: "jar-not-permitted",
    role: None,
    cause: "fapolicyd or a virus scanner keeps the service's user from opening a jar",
    remedy: "let fapolicyd trust the directory of the jars: fapolicyd-cli --file add DIRECTORY && fapolicyd-cli --update; repeat that for each new release of Kafka",
    cure: Cure::Operator,
};
static DENIED: Signature = Signature {
    code: "jar-denied",
    role: None,
    cause: "the service's user has no permission to read a jar",
    remedy: "let that user read the jar, and enter the directories above it (chmod a+rX); with SELinux, also run restorecon -R",
    cure: Cure::Operator,
};
static DAMAGED: Signature = Signature {
    code: "jar-damaged",
    role: None,
    cause: "a jar is damaged",
    remedy: "copy that jar again from its release, or remove it if nothing needs it",
    cure: Cure::Operator,
};

/// The problem for each kind of fault in `jars`, with its first jar and that jar's error.
pub(crate) fn jar_problems(jars: &[BadJar]) -> Vec<(&'static Signature, String)> {
    let kinds = [(Fault::NotPermitted, &NOT_PERMITTED), (Fault::Denied, &DENIED), (Fault::Damaged, &DAMAGED)];
    let problem = |(fault, signature): (Fault, &'static Signature)| {
        let mut alike = jars.iter().filter(|jar| jar.fault == fault);
        let BadJar { path, error, .. } = alike.next()?;
        let more = match alike.count() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some((signature, format!("{}: {error}{more}", path.display())))
    };
    kinds.into_iter().filter_map(problem).collect()
}

/// The findings about `jars`. A service may not need them, so only Java's `failure` without them refuses.
pub(crate) fn jar_findings(jars: &[BadJar], failure: Option<&str>) -> Vec<Finding> {
    let (weight, result) = match failure {
        Some(failure) => (Weight::Refuse, format!("Java fails: {failure}")),
        None => (Weight::Warn, "the service fails as soon as it needs a class of it".to_owned()),
    };
    let finding = |(signature, jar): (&'static Signature, String)| {
        Finding::new(weight, signature.code, format!("{}: {jar}; {result}", signature.cause), signature.remedy)
    };
    jar_problems(jars).into_iter().map(finding).collect()
}

/// The finding about the Java with this `program`. `cause` is the missing file, or what the JVM has said.
pub(crate) fn incomplete_java(weight: Weight, program: &Path, cause: &str) -> Finding {
    let home = program.ancestors().nth(2).unwrap_or(program).display();
    let remedy = "install this Java again with all that it depends on (tzdb.dat is in the package tzdata-java), or set [java] home to another one";
    Finding::new(weight, JAVA_INCOMPLETE, format!("the Java in {home} is incomplete: {cause}"), remedy)
}

#[cfg(test)]
mod tests {
    use nix::errno::Errno;

    use super::*;

    #[test]
    fn each_error_of_a_jar_has_its_own_cause_and_remedy() {
        let errors = [("a", Errno::EIO), ("b", Errno::EPERM), ("c", Errno::EACCES), ("d", Errno::EPERM)];
        let jars = errors.map(|(name, errno)| BadJar::new(Path::new(name), &errno.into()));
        let found = jar_findings(&jars, Some("no class"));
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.code)), ["jar-not-permitted", "jar-denied", "jar-damaged"]);
        assert!(found[0].text.ends_with("b: Operation not permitted (and 1 more); Java fails: no class"), "{found:?}");
        assert!(found[0].remedy.contains("fapolicyd-cli --file add"));
        assert_eq!((found[0].weight, jar_findings(&jars, None)[0].weight), (Weight::Refuse, Weight::Warn));
    }
}
