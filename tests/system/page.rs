//! The script of the web page, which Node.js runs against a model of a browser's tab.

use std::process::Command;

use crate::output;

/// The title of the tab after each of these events.
fn titles(events: &[&str]) -> Vec<String> {
    let mut node = Command::new("node");
    node.args(["--eval", include_str!("page/tab.js"), "--", include_str!("../../src/report/page/refresh.js")]);
    output(node.args(events)).lines().map(str::to_owned).collect()
}

#[test]
fn the_title_of_a_hidden_tab_follows_the_cluster_or_says_that_it_is_old() {
    let seen = titles(&["hide", "serve n2 is down", "fail", "serve healthy again", "freeze", "freeze"]);
    let old = "Old data: healthy again";
    assert_eq!(seen, ["healthy", "n2 is down", "Old data: n2 is down", "healthy again", old, old]);
}
