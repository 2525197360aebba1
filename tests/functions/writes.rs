//! `docs/development/writes.md` names each request that the program sends to Kafka, and each file that writes znodes.

use std::collections::BTreeSet;
use std::fs;

use crate::links::{files_in, in_repository};

const PAGE: &str = include_str!("../../docs/development/writes.md");
/// The calls of ZooKeeper's client that change something.
const ZNODE_WRITES: [&str; 6] =
    [".set_data(", ".set_acl(", ".new_multi_writer(", ".mkdir(", "client.create(", "client.delete("];

/// Each file of the program, without its tests.
fn sources() -> impl Iterator<Item = (String, String)> {
    files_in("src").into_iter().filter(|path| path.ends_with(".rs") && !path.ends_with("tests.rs")).map(|path| {
        let text = fs::read_to_string(in_repository(&path)).expect("a source");
        (path, text.split("#[cfg(test)]\nmod ").next().unwrap_or_default().to_owned())
    })
}

/// The requests of the library, and the constants of those that are encoded by hand.
fn requests(text: &str) -> Vec<String> {
    let of_library =
        text.split("ApiKey::").skip(1).map(|rest| rest.chars().take_while(char::is_ascii_alphabetic).collect());
    let constants = text.lines().filter_map(|line| line.split_once("const ")?.1.split_once(": (i16, i16) = "));
    let in_camel_case = |word: &str| word[..1].to_owned() + &word[1..].to_ascii_lowercase();
    of_library.chain(constants.map(|(name, _)| name.split('_').map(in_camel_case).collect())).collect()
}

#[test]
fn each_request_to_kafka_is_listed() {
    let sent: BTreeSet<String> = sources().flat_map(|(_, text)| requests(&text)).collect();
    let section = PAGE.split("## ").find(|it| it.starts_with("Requests to Kafka")).expect("a section");
    let quoted = section.split('`').skip(1).step_by(2);
    let listed = BTreeSet::from_iter(quoted.filter(|it| it.starts_with(char::is_uppercase)).map(str::to_owned));
    assert_eq!(Vec::from_iter(sent.symmetric_difference(&listed)), [""; 0], "in only the program or only the page");
}

#[test]
fn each_file_that_writes_znodes_is_listed() {
    let writes = |(_, text): &(String, String)| ZNODE_WRITES.iter().any(|call| text.contains(call));
    let writers: BTreeSet<String> = sources().filter(writes).map(|(path, _)| path).collect();
    let listed = BTreeSet::from_iter(PAGE.split('`').filter(|it| it.starts_with("src/")).map(str::to_owned));
    assert_eq!(writers, listed);
}
