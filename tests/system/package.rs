//! Both packages, built as `cargo xtask rpm` and `cargo xtask deb` build them, with a small program in place of
//! kafka-node.

mod deb;
#[path = "../../xtask/src/package/pack/mod.rs"]
mod pack;
mod rpm;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use pack::{Family, Pack};
use tempfile::TempDir;

const FAMILIES: [Family; 2] = [Family::Rpm, Family::Deb];

#[test]
fn the_same_tree_makes_the_same_package() {
    for family in FAMILIES {
        let bytes = |built: &Built| std::fs::read(&built.package).expect("the package");
        assert!(
            bytes(built(family)) == bytes(&build(family)),
            "{family:?} contains the time or the place of its build"
        );
    }
}

#[test]
fn both_packages_have_the_notices_of_the_libraries_in_the_binary() {
    for (family, below) in [(Family::Rpm, "licenses"), (Family::Deb, "doc")] {
        let directory = built(family).tree.join(format!("usr/share/{below}/kafka-node"));
        let text = |name: &str| std::fs::read_to_string(directory.join(name)).expect(name);
        let notices = text("NOTICES");
        for words in [
            "Tokio Contributors",
            "Isis Agora Lovecruft",
            "third_party/fiat/LICENSE",
            "the fiat-crypto authors",
            "\np12-keystore v",
        ] {
            assert!(notices.contains(words), "{family:?} lacks {words}");
        }
        for not_listed in ["proptest", "syn", "cc", "windows-sys", "kafka-node-core"] {
            assert!(!notices.contains(&format!("\n{not_listed} v")), "{family:?} lists {not_listed}");
        }
        assert!(text("NOTICES-rust.html").contains("The Rust Project Developers"), "{family:?}");
    }
}

#[test]
fn both_packages_have_an_sbom_of_the_libraries_in_the_binary() {
    for family in FAMILIES {
        let text = std::fs::read(built(family).tree.join("usr/share/kafka-node/sbom.cdx.json")).expect("the SBOM");
        let sbom: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
        assert_eq!(sbom["bomFormat"], "CycloneDX");
        let all = |key: &str| sbom[key].as_array().expect(key).iter();
        let named = |name: &str| all("components").find(|it| it["name"] == name);
        for name in ["proptest", "syn", "serde_derive", "cc", "windows-sys", "kafka-node-core"] {
            assert_eq!(named(name), None, "{family:?}");
        }
        let [tokio, mio, _] = ["tokio", "mio", "rust-std"].map(|name| named(name).expect(name));
        assert_eq!(tokio["purl"], format!("pkg:cargo/tokio@{}", tokio["version"].as_str().expect("a version")));
        assert_eq!(tokio["hashes"][0]["content"].as_str().map(str::len), Some(64));
        let of_tokio = all("dependencies").find(|it| it["ref"] == tokio["bom-ref"]).expect("what tokio uses");
        assert!(of_tokio["dependsOn"].as_array().expect("a list").contains(&mio["bom-ref"]), "{of_tokio}");
    }
}

#[test]
fn every_link_of_the_manual_works_in_both_packages() {
    for family in FAMILIES {
        let top = built(family).tree.join("usr/share/doc/kafka-node");
        let folders = [".", "docs", "docs/guides", "docs/zookeeper", "docs/reference"];
        let files = folders.map(|it| std::fs::read_dir(top.join(it)).expect("the manual"));
        let pages = files.into_iter().flatten().flatten().map(|entry| entry.path());
        let (mut links, mut broken) = (0, Vec::new());
        for page in pages.filter(|path| path.extension().is_some_and(|end| end == "md")) {
            let text = std::fs::read_to_string(&page).expect("a page");
            let outside_code_blocks: String = text.split("```").step_by(2).collect();
            let targets = outside_code_blocks.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            for target in targets.filter(|target| !target.is_empty() && !target.contains("://")) {
                links += 1;
                let is_there = page.with_file_name(target).is_file();
                broken.extend((!is_there).then(|| format!("{}: {target}", page.display())));
            }
        }
        assert!(links > 50 && broken.is_empty(), "{family:?}, {links} links: {broken:#?}");
    }
}

#[test]
fn every_verb_has_a_page_and_completions_know_it() {
    let pages = pages();
    for verb in kafka_node::cli::command().get_subcommands().filter(|verb| !verb.is_hide_set()) {
        let name = verb.get_name();
        let page = std::fs::read_to_string(pages.join(format!("man/kafka-node-{name}.1"))).expect(name);
        assert!(page.contains(&format!("kafka\\-node\\-{}", name.replace('-', "\\-"))), "{name}: {page}");
        assert!(page.contains(".SH EXAMPLES"), "{name}: {page}");
        for shell in ["kafka-node.bash", "_kafka-node", "kafka-node.fish"] {
            let text = std::fs::read_to_string(pages.join("completions").join(shell)).expect(shell);
            assert!(text.contains(name), "{shell} does not know {name}");
            assert!(!text.contains("probe-disks"), "{shell} offers hidden commands");
        }
    }
    let keys = std::fs::read_to_string(pages.join("man/kafka-node.toml.5")).expect("the page of the keys");
    for words in ["data_dir", "/etc/kafka\\-node/kafka\\-node.toml", ".SH \"[kafka]\""] {
        assert!(keys.contains(words), "{words} is not in kafka-node.toml(5)");
    }
}

#[test]
fn the_pages_are_good_for_man() {
    for entry in std::fs::read_dir(pages().join("man")).expect("pages").flatten() {
        let read = Command::new("groff")
            .args(["-man", "-Tascii", "-ww", "-z"])
            .arg(entry.path())
            .output()
            .expect("groff, which `cargo xtask test` installs");
        let words = String::from_utf8_lossy(&read.stderr);
        assert!(read.status.success() && !words.contains("error"), "{}: {words}", entry.path().display());
    }
}

#[test]
fn firewalld_0_6_3_reads_both_services() {
    for (service, ports) in [("kafka", &["9092"][..]), ("zookeeper", &["2181", "2888", "3888"][..])] {
        let text = read(&format!("config/firewalld/{service}.xml"));
        let tags: Vec<&str> = text.lines().map(str::trim).filter(|line| line.starts_with('<')).collect();
        for tag in &tags {
            // <include> and <helper> were added later.
            let known = ["<?xml", "<service>", "</service>", "<short>", "<description>", "<port "];
            assert!(known.iter().any(|known| tag.starts_with(known)), "{service}: {tag}");
        }
        let found: Vec<&str> = tags
            .iter()
            .filter_map(|tag| tag.strip_prefix("<port protocol=\"tcp\" port=\"")?.strip_suffix("\"/>"))
            .collect();
        assert_eq!(found, ports, "{service}");
    }
}

#[test]
fn limits_are_said_as_every_version_reads_them() {
    let settings = |path: &str| -> Vec<String> {
        read(path).lines().filter(|line| !line.starts_with('#') && !line.is_empty()).map(str::to_owned).collect()
    };
    assert_eq!(settings("config/kafka-node.journald"), ["[Journal]", "RateLimitInterval=30s", "RateLimitBurst=20000"]);
    assert_eq!(settings("config/kafka-node.sysctl"), ["vm.swappiness = 1"]);
    assert_eq!(
        settings("config/kafka-node-maps.sysctl"),
        ["vm.max_map_count = 1048576", "net.core.wmem_max = 4194304", "net.core.rmem_max = 4194304"]
    );
    assert_eq!(
        settings("config/kafka-node.preset"),
        [
            "disable kafka-node.service",
            "disable kafka-node-reboot.timer",
            "disable kafka-node-reboot.path",
            "disable kafka-node-backup.timer"
        ]
    );
}

struct Built {
    package: PathBuf,
    /// The files of the package.
    tree: PathBuf,
    _dir: TempDir,
}

/// The package, built once for all tests.
fn built(family: Family) -> &'static Built {
    static BUILT: [OnceLock<Built>; 2] = [const { OnceLock::new() }; 2];
    BUILT[family as usize].get_or_init(|| build(family))
}

fn build(family: Family) -> Built {
    let dir = tempfile::tempdir().expect("a directory");
    let binary = dir.path().join("stand-in");
    std::fs::write(&binary, "#!/bin/sh\necho kafka-node 0\n").expect("a stand-in");
    let pack = Pack {
        family,
        root: PathBuf::from(env!("CARGO_MANIFEST_DIR")),
        binary,
        arch: std::env::consts::ARCH,
        sysroot: crate::output(Command::new("rustc").args(["--print", "sysroot"])).trim_end().into(),
        zig: None,
        pages: pages().to_owned(),
        topdir: dir.path().join("top"),
        version: env!("CARGO_PKG_VERSION").into(),
        release: 1,
        moment: 1_600_000_000,
        xz_level: pack::XZ_LEVEL,
    };
    let package = pack.build().expect("a package; `cargo xtask test` installs the programs for it");
    Built { package, tree: pack.tree(), _dir: dir }
}

/// Manual pages and completions, written by the example. `cargo test` builds the example next to the tests.
fn pages() -> &'static Path {
    static PAGES: OnceLock<TempDir> = OnceLock::new();
    let dir = PAGES.get_or_init(|| {
        let program = std::path::Path::new(env!("CARGO_BIN_EXE_kafka-node")).with_file_name("examples").join("pages");
        let dir = tempfile::tempdir().expect("a directory");
        let ran = Command::new(&program).arg(dir.path()).output();
        let ran = ran.unwrap_or_else(|error| panic!("{}: {error}: cargo build --examples", program.display()));
        assert!(ran.status.success(), "pages: {}", String::from_utf8_lossy(&ran.stderr));
        dir
    });
    dir.path()
}

/// `found` must equal the content of `tests/system/package/NAME.txt`; `UPDATE=1` writes that file.
#[track_caller]
fn golden(name: &str, found: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/system/package/{name}.txt"));
    let found = format!("{}\n", found.trim_end());
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &found).expect("the golden file");
        return;
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    for (number, (expected, found)) in expected.lines().zip(found.lines()).enumerate() {
        assert_eq!(expected, found, "{} line {}; UPDATE=1 writes it again", path.display(), number + 1);
    }
    assert_eq!(expected, found, "{}; UPDATE=1 writes it again", path.display());
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}
