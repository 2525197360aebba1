//! `setup --kafka VERSION` with the real curl, on the machine of `setup`. Every configuration names mirrors that the
//! test has started.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};

use tempfile::TempDir;

use crate::release::release;
use crate::setup::{apart, words};

/// The mirror `good` has the archive; the mirror `empty` has nothing. The archive is not Apache's, so `sum.toml`
/// gives its checksum.
const PREPARE: &str = r#"cd "$3"; mkdir bin; cp "$2" bin; PATH=$PATH:$PWD/bin; export KAFKA_NODE_NAME=localhost
    name=kafka_2.13-4.4.0.tgz; file=good/4.4.0/$name; sum=$(sha512sum <$name | cut -c-128)
    mkdir -p good/4.4.0; cp $name $file
    echo '127.0.0.1 localhost b' >/etc/hosts
    kafka-node init --plaintext localhost
    echo "kafka.log_dirs = ['/mnt/kafka']
    kafka.mirrors = ['$url/empty', '$url/good/']" >/etc/kafka-node/conf.d/test.toml
    echo "kafka.sha512 = { '4.4.0' = '$sum' }" >/etc/kafka-node/conf.d/sum.toml
    ends() {
        code=$1 words=$2; shift 2
        kafka-node setup "$@" >said 2>&1 && found=0 || found=$?
        cat said; echo "expected $code: $words"; test $found = $code; grep -q -- "$words" said
    }
    fails() { ends 1 "$@" --yes; test -z "$(ls -A /opt)"; }
"#;

/// Serves the files of `dir`, also as a proxy. Returns its URL and the targets of the requests.
fn serve(dir: &TempDir) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let (root, own, (sender, requests)) = (dir.path().to_owned(), url.clone(), mpsc::channel());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let target = head[0].split(' ').nth(1).expect("a target");
            let range =
                head.iter().find_map(|line| line.strip_prefix("Range: bytes=")?.strip_suffix('-')?.parse().ok());
            let noted = target.replace(&own, "proxy:") + if range.is_some() { " continued" } else { "" };
            sender.send(noted).expect("the test runs");
            let _ = stream.write_all(&reply(&root, target.trim_start_matches(&own), range));
        }
    });
    (url, requests)
}

/// Files in `root` choose the faults: with `cut` each reply lacks its end, with `cut-once` only the next one does, and
/// with `no-ranges` the server ignores a range.
fn reply(root: &Path, target: &str, range: Option<usize>) -> Vec<u8> {
    if let Some(path) = target.strip_prefix("/closer.lua").and_then(|it| it.strip_suffix("?action=download")) {
        return format!("HTTP/1.0 302 -\r\nLocation: /good{path}\r\n\r\n").into_bytes();
    }
    let Ok(file) = fs::read(root.join(&target[1..])) else { return b"HTTP/1.0 404 -\r\n\r\n".to_vec() };
    let (status, from) = match range {
        Some(from) if !root.join("no-ranges").exists() => {
            (format!("206 -\r\nContent-Range: bytes {from}-{}/{}", file.len() - 1, file.len()), from)
        }
        _ => ("200 -".to_owned(), 0),
    };
    let is_cut = root.join("cut").exists() || fs::remove_file(root.join("cut-once")).is_ok();
    let end = if is_cut { file.len() * 9 / 10 } else { file.len() };
    let head = format!("HTTP/1.0 {status}\r\nContent-Length: {}\r\n\r\n", file.len() - from);
    [head.as_bytes(), &file[from..end]].concat()
}

/// Runs a script, which must succeed, and returns its requests.
pub fn requests_of(script: &str) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory");
    for version in ["4.4.0", "4.3.0"] {
        release(dir.path(), version, |_| {});
    }
    let (url, requests) = serve(&dir);
    let output = apart(dir.path(), &format!("url={url}\n{PREPARE}\n{script}"));
    assert!(output.status.success(), "{}", words(&output));
    requests.try_iter().map(|target| target.replace("4.4.0/kafka_2.13-4.4.0", "")).collect()
}

#[test]
fn a_release_is_downloaded_once_and_only_after_the_confirmation() {
    let script = r#"ends 0 "download $url/empty/" --kafka 4.4.0 --dry-run
        ends 2 'no terminal' --kafka 4.4.0
        echo n | script -qc 'kafka-node setup --kafka 4.4.0' /dev/null | grep 'nothing was changed'
        test -z "$(find /opt /mnt -mindepth 1)"
        echo y | script -qec 'kafka-node setup --kafka 4.4.0' /dev/null >said; cat said; grep -q '# 100.0%' said
        test "$(ls -A /opt | xargs)" = 'kafka kafka-4.4.0'; diff -r /opt/kafka/ kafka_2.13-4.4.0
        test $(stat -c %a /opt/kafka-4.4.0) = 755
        ends 0 'nothing to change' --kafka 4.4.0 --yes
        rm /opt/kafka; ends 0 '1 changed' --kafka $url/$file --yes
        rm -r /opt/kafka/libs; ends 1 'move the directory away' --kafka 4.4.0 --yes"#;
    assert_eq!(requests_of(script), ["/empty/.tgz", "/good/.tgz"]);
}

#[test]
fn a_broken_download_continues_and_begins_again_only_without_ranges() {
    let script = r#"touch cut-once; ends 0 'closed too early.*continuing' --kafka 4.4.0 --sha512 $sum --yes
        grep "downloading $url/$file, because" said; diff -r /opt/kafka/ kafka_2.13-4.4.0"#;
    let continued = ["/empty/.tgz", "/good/.tgz", "/good/.tgz continued"];
    assert_eq!(requests_of(script), continued);
    assert_eq!(requests_of(&format!("touch no-ranges; {script}")), [&continued[..], &["/good/.tgz"]].concat());
}

#[test]
fn a_server_cannot_replace_a_tested_release_or_any_over_plain_http() {
    let script = r#"ends 0 'compare it with .kafka.sha512' --kafka 4.4.0 --dry-run; rm /etc/kafka-node/conf.d/sum.toml
        ends 0 'which is built in' --kafka 4.4.0 --dry-run
        fails 'but should be f5ceba8a.*your own build' --kafka 4.4.0
        ends 1 'could be forged' --kafka 4.3.0 --dry-run
        for given in 4.3.0 $url/kafka_2.13-4.3.0.tgz $url/closer.lua/4.3.0/kafka_2.13-4.3.0.tgz?action=download; do
            fails 'no SHA-512 of Kafka 4.3.0 is known' --kafka $given
        done
        ends 0 'to start the node' --kafka $url/$file --sha512 $sum --yes"#;
    assert_eq!(requests_of(script), ["/empty/.tgz", "/good/.tgz", "/good/.tgz"]);
}

/// Serves the directory over TLS too, at `$secure`. `$file` is then a release with its checksum beside it, in
/// Apache's format.
const SECURE: &str = r#"export OPENSSL_CONF=/dev/null
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=a -addext subjectAltName=IP:127.0.0.1 -keyout key -out ca
    openssl s_server -WWW -accept 127.0.0.1:0 -key key -cert ca >server 2>&1 &
    trap "kill $!" EXIT
    timeout 60 sh -c 'until grep -q ACCEPT server; do sleep 0.1; done'
    secure=https://$(sed -n 's/^ACCEPT //p' server); export CURL_CA_BUNDLE=ca
    name=kafka_2.13-4.3.0.tgz; file=good/4.3.0/$name; sum=$(sha512sum <$name | cut -c-128)
    mkdir good/4.3.0; cp $name $file
    echo "$name: $(echo $sum | tr a-f A-F | fold -w8 | xargs -n6)" >$file.sha512
    echo "kafka.mirrors = ['$url/good', '$secure/good']" >/etc/kafka-node/conf.d/z.toml
"#;

#[test]
fn the_link_of_the_download_page_is_checked_against_the_mirrors() {
    let script = r#"link=$url/closer.lua/4.3.0/$name?action=download
        ends 2 'ends like' --kafka $url/$file?token=secret
        ends 0 'to start the node' --kafka $link --yes; rm -r /opt/kafka /opt/kafka-4.3.0
        cp kafka_2.13-4.4.0.tgz $file; fails "but should be $sum" --kafka $link
        rm $file.sha512; fails 'no mirror has its checksum' --kafka $link"#;
    let requests = requests_of(&format!("{SECURE}{script}"));
    assert!(requests[0].ends_with("?action=download") && requests.iter().all(|it| !it.ends_with(".sha512")));
}

#[test]
fn another_release_is_compared_with_the_checksum_beside_it_over_https() {
    let script = r#"ends 0 'to start the node' --kafka 4.3.0 --yes; rm -r /opt/kafka /opt/kafka-4.3.0
        cp kafka_2.13-4.4.0.tgz $file; fails "but should be $sum" --kafka 4.3.0
        sha512sum $file >$file.sha512; fails 'contains Kafka 4.4.0' --kafka 4.3.0
        echo '<html>' >$file.sha512; fails 'is no SHA-512' --kafka 4.3.0
        head -c 2000000 /dev/zero >$file.sha512; fails 'longer than 1 MiB' --kafka 4.3.0"#;
    assert_eq!(requests_of(&format!("{SECURE}{script}")), [""; 0]);
}

#[test]
fn a_failed_download_says_why_and_leaves_no_file() {
    requests_of(
        r#"fails 'does not have it' --kafka 4.4.9 --sha512 $sum
        fails 'or a version such as' --kafka 4.4
        ends 2 'ends like' --kafka $url/downloads
        ends 2 netrc --kafka http://me:secret@${url#http://}/$file
        touch cut; fails 'closed too early' --kafka 4.4.0 --sha512 $sum; rm cut
        echo '<html>' >$file; fails 'a web page' --kafka 4.4.0
        cp kafka_2.13-4.3.0.tgz $file; fails "but should be $sum" --kafka 4.4.0
        touch 4.4.0; fails 'in place of a download' --kafka 4.4.0; rm 4.4.0
        cp $name $file; mkdir -p empty/4.4.0; echo '<html>' >empty/4.4.0/$name
        ends 0 '"ok": true' --kafka 4.4.0 --sha512 $sum --yes --json"#,
    );
}

#[test]
fn the_proxy_and_the_authorities_of_the_machine_are_used() {
    let script = r#"(unset CURL_CA_BUNDLE; fails 'not trusted' --kafka $secure/$file)
        ends 0 'to start the node' --kafka $secure/$file --yes; rm -r /opt/kafka /opt/kafka-4.3.0
        export http_proxy=$url; ends 0 'to start the node' --kafka $url/good/4.4.0/kafka_2.13-4.4.0.tgz --yes"#;
    assert_eq!(requests_of(&format!("{SECURE}{script}")), ["proxy:/good/.tgz"]);
}

#[test]
fn a_first_release_that_cannot_run_the_configuration_is_not_downloaded() {
    assert_eq!(requests_of("fails 'use Kafka 3.9 or later' --kafka 3.6.2"), [""; 0]);
}

#[test]
fn nodes_that_get_kafka_4_without_an_id_are_not_told_to_start() {
    requests_of(
        r#"echo "node = [{ name = 'localhost', id = 1, address = '127.0.0.1' }, { name = 'b', id = 2, address = '127.0.0.2' }]
        zookeeper.data_dir = '/mnt/zookeeper'
        controller.data_dir = '/mnt/controller'" >/etc/kafka-node/kafka-node.toml
        for run in first second; do
            ends 0 'Kafka 4 cannot start without' --kafka 4.4.0 --yes; test -z "$(grep 'to start the node' said)"
        done"#,
    );
}

/// A node that `upgrade` has switched from the directory `/opt/kafka` to Kafka 4.4.0.
const UPGRADED: &str = r#"ends 0 changed --kafka kafka_2.13-4.3.0.tgz --yes; ends 0 changed --kafka 4.4.0 --yes
    rm /opt/kafka; mv /opt/kafka-4.3.0 /opt/kafka; echo kafka=4.4.0 >/var/lib/kafka-node/release
"#;

#[test]
fn the_old_release_stays_whole_if_it_cannot_be_moved() {
    let script = r#"mount --bind /opt/kafka /opt/kafka; ends 0 '/opt/kafka is a mount point' --yes; umount /opt/kafka
        for part in /opt/kafka/*; do mount --bind $part $part; done; mount -o remount,bind,ro /opt
        ends 1 'cannot rename /opt/kafka' --yes; diff -r /opt/kafka kafka_2.13-4.3.0
        umount /opt/kafka/*; mount -o remount,bind,rw /opt
        mkfifo /opt/kafka/pipe; ends 0 '1 changed' --yes; test -p /opt/kafka-4.3.0/pipe; test -L /opt/kafka"#;
    requests_of(&format!("{UPGRADED}{script}"));
}

#[test]
fn one_setup_runs_at_a_time_even_with_another_program_file() {
    requests_of(
        r#"ends 0 changed --kafka 4.4.0 --yes; test $(stat -c %a /run/kafka-node-setup.lock) = 600
        exec 9</run/kafka-node-setup.lock; flock 9; cp bin/kafka-node bin/new; mv bin/new bin/kafka-node
        ends 75 'another kafka-node setup' --yes"#,
    );
}
