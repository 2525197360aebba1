//! The reports of `import` and `import --join` have no secret; the configuration has each.

use super::tree::{SERVER, Tree, ZOOKEEPER};

/// A node whose secrets contain `geheim` and the `mark`.
fn node(number: u32, mark: u32) -> Tree {
    let tree = Tree::stock(number);
    tree.append(
        SERVER,
        &format!(
            "rsm.config.storage.azure.account.key=geheim-a{mark}\nplugin.zugang: \"geheim-b{mark}\"\n\
             plugin.url=https://host/hooks/geheim-c{mark}\n"
        ),
    );
    tree.append(ZOOKEEPER, &format!("ssl.keyStore.password=geheim-d{mark}\n"));
    tree.write(
        "etc/systemd/system/kafka.service.d/more.conf",
        format!("[Service]\nEnvironment=any_name=geheim-e{mark} KAFKA_OPTS=-Dagent.tenant=geheim-f{mark}\n"),
    );
    tree
}

#[test]
fn the_report_hides_what_the_file_keeps() {
    let tree = node(1, 1);
    tree.write("etc/cron.d/kafka", "@reboot kafka A='geheim x geheim' kafka-server-start.sh a --token geheim\n");
    let ended = tree.import(&[]);
    assert!(ended.code == 0 && !ended.err.contains("geheim"), "{}", ended.shown());
    assert!(('a'..='f').all(|letter| ended.out.contains(&format!("geheim-{letter}1"))), "{}", ended.shown());
    let json = tree.import(&["--json"]);
    assert!(!json.shown().contains("geheim") && json.out.contains("\"secrets\": true"), "{}", json.shown());
}

#[test]
fn a_join_prints_no_secret_whether_they_differ_or_not() {
    for marks in [[1, 1, 1], [1, 2, 3]] {
        let all = Tree::empty();
        for (number, mark) in (1..).zip(marks) {
            all.write(&format!("{number}.toml"), node(number, mark).import(&[]).out);
        }
        let ended = all.run(&["--join", "TREE/1.toml", "TREE/2.toml", "TREE/3.toml"]);
        assert!(!ended.err.contains("geheim"), "{}", ended.shown());
        assert!(ended.out.contains("geheim-e1") || ended.err.contains("\"…\" in TREE/2.toml"), "{}", ended.shown());
    }
}
