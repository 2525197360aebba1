//! Each code of `kafka-node check` has a test case that causes it.

use std::collections::BTreeSet;

use super::{before_a_start, release, settings, survey, unit};
use crate::codes::of_check;

/// Codes that only the command itself reports, and those of `versions` and `security`, which have their own tests.
const ELSEWHERE: &[&str] = &[
    "address-gone",
    "anonymous-super-user",
    "authority-missing",
    "authority-not-loaded",
    "authority-single",
    "authority-unfinished",
    "authority-unneeded",
    "authorizer-needs-zookeeper",
    "broker-override",
    "brokers-denied",
    "cluster-default",
    "controllers-denied",
    "denied-during-roll",
    "login-rejected",
    "security-cancelled",
    "open-without-acl",
    "protection-unknown",
    "own-topic-read",
    "release-differs",
    "upgrade-unfinished",
    "replicas-one-rack",
    "znodes-open",
    "reassignment-blocked",
    "replica-blocked",
    "replica-throttled",
    "leader-copy-damaged",
    "transaction-hanging",
    "retention-blocked",
    "retention-forgotten",
    "zookeeper-acl-login",
    "certificate-dynamic",
    "certificate-expired",
    "certificate-expires",
    "certificate-invalid",
    "certificate-name",
    "certificate-not-loaded",
    "certificate-unreadable",
    "certificate-unsupported",
    "clock-differs",
    "configuration",
    "directory-only-copy",
    "quorum-member-empty",
    "controller-older",
    "metadata-older",
    "replicas-lost",
    "brake-awaited",
    "recovery-no-room",
    "programs-gone",
    "keytab-unreadable",
    "login-invalid",
    "memory-unknown",
    "min-insync-lowered",
    "java",
    "java-for-upgrade",
    "java-incomplete",
    "jar-damaged",
    "jar-denied",
    "jar-not-permitted",
    "kafka-home",
    "jvm-refuses",
    "jvm-options",
    "jvm-not-asked",
    "plugin-class-missing",
    "running-already",
    "log4j-outdated",
    "log-unwritable",
    "old-unit",
    "reference-unresolved",
    "own-topic-refused",
    "own-topic-shape",
    "path-unusable",
    "plugin-locked-out",
    "probe-port-closed",
    "program-broken",
    "property-managed",
    "property-removed",
    "rolling-impossible",
    "state-dir-changed",
    "secret-guessable",
    "secret-mode",
    "secret-unreadable",
    "stray-partitions",
    "tmp-noexec",
    "topic-retention-held",
    "topic-settings-unknown",
    "kafka-several-directories",
    "kafka-fault",
    "kafka-untried",
    "zookeeper-line",
];

#[test]
fn every_code_has_a_case() {
    let mut given: BTreeSet<&str> = survey::CASES.iter().map(|case| case.0).collect();
    given.extend(before_a_start::CASES.iter().map(|case| case.0));
    given.extend(unit::BROKEN.iter().map(|case| case.1));
    given.extend(release::CODES);
    given.extend(settings::CODES);
    given.extend(ELSEWHERE);
    let all = of_check();
    assert_eq!(given, all.iter().map(String::as_str).collect::<BTreeSet<_>>());
}
