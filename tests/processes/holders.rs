//! The CA on each quorum member. Each machine is a directory, and the printed copies run as typed.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::node::until;

/// The names of the machines are their last digits.
const TOOLS: &str = r#"
there() { echo "$1" | sed -E "s,^root@[0-9.]*\.([0-9]):/etc/kafka-node,$SITE/k\1,"; }
ssh() { sh -c "$(echo "$2" | sed "s,/etc/kafka-node,$SITE/k${1##*.},g")"; }
scp() { for to; do :; done; all=; for word; do [ "$word" = "$to" ] || all="$all $word"; done; cp $all "$(there "$to")"; }
"#;

struct Site {
    dir: TempDir,
    net: u8,
}

/// A server with the certificate of a node.
struct Serving(Child);

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

impl Site {
    /// Three quorum members and the broker k4, at 127.0.`net`.x. k1 has made the CA, and its copies have run.
    fn new(net: u8) -> Site {
        let site = Site::without_copies(net);
        site.copy(&site.run(1, "cert create", 0, "the CA to each quorum member"));
        site
    }

    fn without_copies(net: u8) -> Site {
        let site = Site { dir: tempfile::tempdir().expect("a directory"), net };
        site.configure(4, "");
        site
    }

    /// `of_first` are further keys of k1.
    fn configure(&self, nodes: u8, of_first: &str) {
        let entry = |n: u8| {
            let more = match n {
                1 => of_first,
                4 => "roles = ['kafka']",
                _ => "",
            };
            format!("[[node]]\nname = 'k{n}'\nid = {n}\naddress = '127.0.{}.{n}'\n{more}\n", self.net)
        };
        let head = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.combined = true\ncontroller.quorum = 'dynamic'\n\
                    kafka.advertised = 'address'\nsecurity.enabled = true\n";
        for n in 1..=nodes {
            let bundle = format!("security.bundle = '{}/certs/{{node}}'\n", self.at(n, "").display());
            fs::create_dir_all(self.at(n, "")).expect("made");
            let text = [head.to_owned(), bundle].into_iter().chain((1..=nodes).map(entry));
            fs::write(self.at(n, "kafka-node.toml"), String::from_iter(text)).expect("written");
        }
    }

    fn at(&self, n: u8, name: &str) -> PathBuf {
        self.dir.path().join(format!("k{n}/{name}")).components().collect()
    }

    fn read(&self, n: u8, name: &str) -> Vec<u8> {
        fs::read(self.at(n, "certs").join(name)).unwrap_or_else(|error| panic!("{name} on k{n}: {error}"))
    }

    /// What the command prints, with the paths that a real node has.
    #[track_caller]
    fn run(&self, n: u8, line: &str, code: i32, wanted: &str) -> (u8, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
        command.arg("--config").arg(self.at(n, "kafka-node.toml")).arg(format!("--node=k{n}")).args(line.split(' '));
        let output = command.output().expect("kafka-node");
        let said = text(&output).replace(&self.at(n, "").display().to_string(), "/etc/kafka-node");
        assert!(output.status.code() == Some(code) && said.contains(wanted), "{line}: {}\n{said}", output.status);
        (n, said)
    }

    fn shell(&self, script: &str) -> Output {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{TOOLS}{script}")]).env("SITE", self.dir.path()).current_dir(&self.dir);
        shell.output().expect("a shell")
    }

    #[track_caller]
    fn must(&self, script: &str) {
        let output = self.shell(script);
        assert!(output.status.success(), "{script}: {}", text(&output));
    }

    /// Runs the printed copy for the node `to`.
    fn copy_to(&self, (from, said): &(u8, String), to: u8) -> Option<Output> {
        let line = said.lines().find(|line| line.starts_with(&format!("  ssh root@127.0.{}.{to} ", self.net)))?;
        Some(self.shell(&line.replace("(cd /etc/kafka-node", &format!("(cd $SITE/k{from}"))))
    }

    /// Runs the printed copies for all machines that exist.
    #[track_caller]
    fn copy(&self, printed: &(u8, String)) {
        for output in (1..=5).filter(|n| self.at(*n, "").exists()).filter_map(|n| self.copy_to(printed, n)) {
            assert!(output.status.success() && text(&output).is_empty(), "{}\n{}", printed.1, text(&output));
        }
    }

    /// The CAs that the node trusts. Its own certificate must be of one of them.
    fn trusted(&self, n: u8) -> Vec<String> {
        let all: Value = serde_json::from_str(&self.run(n, "cert show --json", 0, "").1).expect("JSON");
        let of_node = |it: &&Value| it["file"] == format!("/etc/kafka-node/certs/k{n}/truststore.p12");
        let all = all["certificates"].as_array().expect("a list").iter();
        let mut subjects = Vec::from_iter(all.filter(of_node).map(|it| it["subject"].to_string()));
        subjects.sort();
        subjects
    }

    fn logins(&self, nodes: &[u8]) -> Vec<Vec<u8>> {
        let mut all = Vec::from_iter(nodes.iter().map(|n| self.read(*n, &format!("k{n}/kafka.login"))));
        all.dedup();
        all
    }

    fn serve(&self, n: u8) -> Serving {
        let bundle = format!("k{n}/certs/k{n}");
        self.must(&format!(
            "openssl pkcs12 -in {bundle}/keystore.p12 -passin file:{bundle}/store.password -nodes -out {n}.pem"
        ));
        let address = format!("127.0.{}.{n}:9094", self.net);
        let mut server = Command::new("openssl");
        server.args(["s_server", "-www", "-cert", &format!("{n}.pem"), "-accept", &address]).current_dir(&self.dir);
        let serving = Serving(server.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("openssl"));
        until("listening", || std::net::TcpStream::connect(&address).ok(), String::new);
        serving
    }

    fn findings(&self, n: u8) -> Vec<String> {
        let said = self.run(n, "check", 1, "").1;
        Vec::from_iter(said.split([' ', ':']).filter(|word| word.starts_with("authority-")).map(str::to_owned))
    }
}

#[test]
fn each_quorum_member_has_the_ca_and_only_its_own_key() {
    let site = Site::new(244);
    for n in [2, 3] {
        assert_eq!(site.read(n, "authority/ca.key"), site.read(1, "authority/ca.key"));
        for name in ["authority", "authority/ca.key", "admin.properties"] {
            assert_eq!(
                site.at(n, "certs").join(name).metadata().expect(name).permissions().mode() & 0o077,
                0,
                "{name}"
            );
        }
        assert!(!site.at(n, "certs/k1").exists());
    }
    site.must("test \"$(ls k4/certs | xargs)\" = '_history k4'");
    assert_eq!([1, 2, 4].map(|n| site.findings(n)), [[""; 0]; 3]);
}

#[test]
fn another_member_admits_the_successor_of_the_first_machine_and_does_all_other_work() {
    let site = Site::new(245);
    let (authorities, key) = (site.trusted(2), site.read(3, "k3/keystore.p12"));
    site.must("rm -r k1/certs");
    site.copy(&site.run(2, "cert renew k1", 0, ""));
    assert_eq!(site.trusted(1), authorities);
    assert_eq!(site.read(1, "authority/ca.key"), site.read(2, "authority/ca.key"));

    site.configure(5, "");
    site.copy(&site.run(3, "cert create", 0, "k5/keystore.p12"));
    site.copy(&site.run(1, "cert passwords", 0, ""));
    assert_eq!(site.logins(&[1, 2, 3, 4, 5]).len(), 1);
    assert_eq!(site.read(3, "k3/keystore.p12"), key, "a silent node keeps its certificate");

    site.copy(&site.run(5, "cert new-authority", 0, ""));
    site.copy(&site.run(2, "cert renew", 0, ""));
    site.copy(&site.run(3, "cert withdraw", 0, "Withdrawn"));
    // These have written bundles with the former CA, or with the former passwords.
    site.copy(&site.run(5, "cert passwords --admin", 0, ""));
    site.copy(&site.run(2, "cert create", 0, ""));
    let new = site.trusted(3);
    assert!(new.len() == 1 && new != authorities, "{new:?}");
    assert_eq!([1, 2, 4, 5].map(|n| site.trusted(n) == new), [true; 4]);
    assert_eq!(site.logins(&[1, 2, 3, 4, 5]).len(), 1);
}

#[test]
fn a_holder_that_lacks_a_change_overwrites_nothing() {
    let site = Site::new(246);
    let first = site.run(1, "cert passwords", 0, "");
    assert!([2, 4].iter().all(|to| site.copy_to(&first, *to).is_some_and(|it| it.status.success())));
    let second = site.run(3, "cert new-authority", 0, "");
    let before = (site.logins(&[1, 2, 4]), [1, 2, 4].map(|n| site.trusted(n)), site.read(2, "authority/ca.key"));
    for to in [1, 2, 4] {
        let output = site.copy_to(&second, to).expect("a copy");
        assert!(!output.status.success() && text(&output).contains("k1 has changed"), "{}", text(&output));
    }
    assert_eq!((site.logins(&[1, 2, 4]), [1, 2, 4].map(|n| site.trusted(n)), site.read(2, "authority/ca.key")), before);

    let (from, said) = &second;
    let without_reply = (*from, said.replace("' | (cd", "' >/dev/null | (cd"));
    assert!(site.copy_to(&without_reply, 2).is_some_and(|it| !it.status.success()));
    assert_eq!(site.read(2, "authority/ca.key"), before.2);

    // The guide's way to give up the change of k3.
    assert!(site.copy_to(&first, 3).is_some_and(|it| !it.status.success()));
    site.must("rm k3/certs/_history");
    site.copy(&site.run(2, "cert create", 0, ""));
    assert_eq!((site.logins(&[1, 2, 3, 4]).len(), site.trusted(3)), (1, site.trusted(1)));
    site.copy(&site.run(3, "cert renew", 0, ""));
    assert_eq!(site.trusted(4), before.1[0]);
}

#[test]
fn a_holder_that_has_got_only_its_bundle_refuses_to_work() {
    for (net, command) in [(247, "cert passwords --admin"), (248, "cert new-authority")] {
        let site = Site::new(net);
        site.run(1, command, 0, "");
        site.must("cp k1/certs/k2/* k2/certs/k2/; cp -r k2/certs before");
        for command in ["cert create", "cert renew", "cert client app"] {
            site.run(2, command, 1, "so it is outdated");
        }
        site.must("diff -r before k2/certs");
        site.copy(&site.run(1, "cert create", 0, ""));
        site.run(2, "cert renew k2", 0, "");
    }
}

#[test]
fn a_running_node_gets_no_certificate_of_a_ca_that_the_others_do_not_trust_yet() {
    let site = Site::new(249);
    let _serving = [3, 4].map(|n| site.serve(n));
    site.must("rm -r k2/certs/authority k2/certs/_history");
    site.run(2, "cert new-authority", 0, "");
    site.run(2, "cert create", 0, "Another machine has made the key of k3, k4.");
    assert!([3, 4].iter().all(|n| !site.at(2, &format!("certs/k{n}/keystore.p12")).exists()));

    site.run(1, "cert new-authority", 0, "");
    site.must("rm k1/certs/k3/keystore.p12");
    site.run(1, "cert create", 0, "k3 runs with a certificate of the former CA");
    assert!(!site.at(1, "certs/k3/keystore.p12").exists());
}

#[test]
fn each_holder_knows_the_names_of_a_silent_node_and_only_the_last_one_has_its_key() {
    let site = Site::new(252);
    site.copy(&site.run(1, "cert renew k3 --name three.example", 0, ""));
    site.copy(&site.run(2, "cert renew k2 --name two.example", 0, ""));
    site.copy(&site.run(2, "cert renew k3", 0, "k3 serves the new certificate"));
    let key = site.read(3, "k3/keystore.p12");
    site.copy(&site.run(1, "cert create", 0, "Another machine has made the key of k2, k3."));
    assert_eq!(site.read(3, "k3/keystore.p12"), key);
    site.run(3, "cert show", 0, "127.0.252.3, k3, three.example\n");
    assert!(!site.run(1, "cert show", 0, "k4").1.contains("k3"));
}

#[test]
fn create_prints_the_copies_that_were_missed() {
    let site = Site::without_copies(254);
    site.run(1, "cert create", 0, "");
    site.copy(&site.run(1, "cert create", 0, "nothing was changed"));
    assert_eq!([2, 3, 4].map(|n| site.trusted(n) == site.trusted(1)), [true; 3]);
}

#[test]
fn a_renewal_that_came_too_early_is_undone_with_the_former_key() {
    let site = Site::new(242);
    site.must("cp k1/certs/ca.pem former.pem");
    site.copy(&site.run(2, "cert new-authority", 0, ""));
    site.copy(&site.run(3, "cert renew", 0, ""));
    let is_of_former = || {
        let leaf = "openssl pkcs12 -in k4/certs/k4/keystore.p12 -passin file:k4/certs/k4/store.password -nokeys";
        site.shell(&format!("{leaf} | openssl verify -CAfile former.pem")).status.success()
    };
    assert!(!is_of_former());
    site.must("cp k3/certs/authority/former/ca.key k3/certs/authority/ca.key");
    site.copy(&site.run(3, "cert renew", 0, ""));
    assert!(is_of_former());
}

#[test]
fn a_workstation_with_the_directory_of_a_former_holder_copies_nothing_outdated() {
    let site = Site::new(240);
    for command in ["cert new-authority", "cert renew", "cert withdraw"] {
        site.copy(&site.run(2, command, 0, ""));
    }
    let before = site.trusted(4);
    site.must("mkdir k9; cp -r k1/certs k1/kafka-node.toml k9");
    let said = site.run(9, "cert passwords", 0, "k4/kafka.login").1;
    let of_fourth = said.lines().find(|line| line.contains("root@127.0.240.4")).expect("a copy");
    let files = of_fourth.split(' ').filter_map(|word| word.strip_prefix("/etc/kafka-node/"));
    site.must(&String::from_iter(files.map(|file| format!("cp k9/{file} k4/certs/k4\n"))));
    assert_eq!((site.trusted(4), site.read(4, "k4/kafka.login")), (before, site.read(9, "k4/kafka.login")));
}

#[test]
fn deleting_the_key_stores_removes_a_name_of_all_nodes() {
    let site = Site::without_copies(238);
    site.run(1, "cert create --name lb.example", 0, "");
    site.must("rm k1/certs/k?/keystore.p12");
    site.run(1, "cert create", 0, "k4/keystore.p12");
    assert!(!site.run(1, "cert show", 0, "k4").1.contains("lb.example"));
}

#[test]
fn check_leads_from_one_copy_to_three_and_through_a_replacement() {
    let site = Site::without_copies(250);
    let directory = format!("cert create --dir {}", site.at(1, "certs").display());
    assert!(!site.run(1, &directory, 0, "scp /etc/kafka-node/certs/k2/* ").1.contains("scp -r"));
    site.must("for n in 2 3 4; do mkdir k$n/certs; cp -r k1/certs/k$n k$n/certs; done");
    assert!(!site.run(1, "cert renew k1", 0, "").1.contains("scp -r"));
    assert_eq!([1, 2].map(|n| site.findings(n)), [vec!["authority-single"], vec![]]);
    site.copy(&site.run(1, "cert create", 0, ""));
    assert_eq!([1, 2].map(|n| site.findings(n)), [[""; 0]; 2]);
    site.must("rm -r k3/certs/authority");
    assert_eq!(site.findings(3), ["authority-missing"]);

    site.configure(5, "leaves = true");
    assert_eq!(site.findings(1), ["authority-unneeded"]);
    let printed = site.run(2, "cert new-authority", 0, "");
    site.copy(&printed);
    assert_ne!(site.read(1, "authority/ca.key"), site.read(2, "authority/ca.key"));
    assert_eq!(site.findings(3), ["authority-unfinished"]);
}

#[test]
fn an_application_keeps_its_password_with_any_of_its_own_files() {
    let site = Site::new(251);
    // Without the key, the command does not wait for a cluster.
    site.must("sed -i 's/enabled = true/enabled = false/' k?/kafka-node.toml");
    site.run(1, "cert client app --producer", 0, "");
    site.copy(&site.run(2, "cert new-authority", 0, ""));
    for kind in ["properties", "json", "kcat"] {
        site.must(&format!(
            "rm -rf k3/certs/_clients; mkdir k3/certs/_clients; cp k1/certs/_clients/app.{kind} k3/certs/_clients"
        ));
        site.run(3, "cert client app", 0, "");
        assert_eq!(site.read(3, "_clients/app.scram"), site.read(1, "_clients/app.scram"), "{kind}");
        let java = String::from_utf8(site.read(3, "_clients/app.properties")).expect("text");
        assert!(java.matches("BEGIN CERTIFICATE").count() == 2 && java.contains("request.timeout.ms"), "{kind}");
    }
}
