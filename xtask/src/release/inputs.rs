//! Which files the result of a part depends on. Only the exceptions are listed, so a new file is an input of every
//! part. The product is never an exception, nor is the manual, which is in the packages and which tests read.

use super::parts::Work;
use super::tree::Tree;

/// The id of the inputs of this work.
pub fn id(work: &Work, tree: &Tree) -> String {
    tree.id(|path| is_input(work, path))
}

fn is_input(work: &Work, path: &str) -> bool {
    let names: Vec<&str> = path.split('/').collect();
    match names[..] {
        // cargo reads the manifests of the whole workspace.
        [.., "Cargo.toml"] => true,
        ["CONTRIBUTING.md"] | ["docs", "development", ..] | [".ci" | ".github", ..] => false,
        ["core", "tests", ..] | ["tests", "functions", ..] => false,
        ["tests", "sim", ..] => matches!(work, Work::Schedules),
        ["tests", "kafka" | "system", ..] => matches!(work, Work::Variants),
        ["tests", "support" | "stores", ..] | ["tests", "processes", "probes", ..] => {
            matches!(work, Work::Variants | Work::Emulate)
        }
        ["tests", "processes", ..] => matches!(work, Work::Emulate),
        ["README.md" | "CHANGELOG.md"] => matches!(work, Work::Package(..) | Work::Centos7 | Work::Bed { .. }),
        ["xtask", "testbed", ..] | ["xtask", "src", "testbed" | "testbed.rs", ..] => matches!(work, Work::Bed { .. }),
        ["ansible", ..] => {
            matches!(work, Work::Variants) || work.scenarios().iter().any(|(name, ..)| *name == "ansible")
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use anyhow::Result;

    use super::*;
    use crate::files;
    use crate::release::parts;

    fn readers(path: &str) -> Result<Vec<String>> {
        Ok(parts::all()?.into_iter().filter(|part| is_input(&part.work, path)).map(|part| part.name).collect())
    }

    #[test]
    fn the_product_and_unknown_files_are_inputs_of_every_part() -> Result<()> {
        let paths = "src/main.rs core/src/lib.rs units/kafka-node.service config/kafka-node.toml Cargo.lock \
                     tests/sim/Cargo.toml docs/guides/security.md xtask/src/release/parts.rs build.rs tests/new/a.rs";
        for path in paths.split(' ') {
            assert_eq!(readers(path)?.len(), parts::all()?.len(), "{path}");
        }
        Ok(())
    }

    #[test]
    fn a_test_is_an_input_only_of_the_parts_that_run_it() -> Result<()> {
        assert_eq!(readers("tests/sim/main.rs")?, ["schedules"]);
        assert_eq!(readers("tests/kafka/main.rs")?, ["variants"]);
        assert_eq!(readers("tests/support/fake_jvm.rs")?, ["emulated", "variants"]);
        assert_eq!(readers("docs/development/testing.md")?, [""; 0]);
        assert_eq!(readers("tests/system/ansible.rs")?, ["variants"]);
        assert_eq!(readers("ansible/site.yml")?.len(), 2);
        let beds = parts::all()?.into_iter().filter(|part| !part.work.scenarios().is_empty());
        assert_eq!(readers("xtask/testbed/machine.sh")?, beds.map(|part| part.name).collect::<Vec<_>>());
        Ok(())
    }

    /// Finds an exception that `include_str!`, `#[path]`, a package or a scenario has made wrong.
    #[test]
    fn a_file_that_the_code_of_a_part_names_is_its_input() -> Result<()> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?;
        let product = [named_in(&root, &root.join("src"))?, named_in(&root, &root.join("core/src"))?].concat();
        assert!(product.contains(&"units/kafka-node.service".into()), "{product:?}");
        for part in parts::all()? {
            let folders: &[&str] = match part.work {
                Work::Build => &[],
                Work::Package(..) | Work::Centos7 => &["rpm", "xtask/src/package"],
                Work::Bed { .. } => &["rpm", "xtask/src/package", "xtask/src/testbed"],
                Work::Emulate => &["tests/processes", "tests/support"],
                Work::Variants => &["tests/kafka", "tests/support"],
                Work::Schedules => &["tests/sim"],
            };
            let own = folders.iter().map(|folder| named_in(&root, &root.join(folder))).collect::<Result<Vec<_>>>()?;
            for file in own.iter().flatten().chain(&product) {
                assert!(is_input(&part.work, &file.to_string_lossy()), "{} reads {}", part.name, file.display());
            }
        }
        Ok(())
    }

    /// The files of the source tree whose paths are strings in the code of a folder, outside its unit tests.
    fn named_in(root: &Path, folder: &Path) -> Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for source in files::entries(folder)? {
            let name = source.to_string_lossy();
            if source.is_dir() {
                found.extend(named_in(root, &source)?);
            } else if name.ends_with(".rs") && !name.ends_with("tests.rs") {
                let text = files::read(&source)?;
                let code = text.split_once("mod tests {").map_or(text.as_str(), |(code, _)| code);
                let strings = code.split('"').map(|string| string.trim_start_matches('/'));
                let paths = strings.flat_map(|string| [root.join(string), folder.join(string)]);
                let existing = paths.filter(|path| path.is_file()).flat_map(|path| path.canonicalize());
                found.extend(existing.flat_map(|file| file.strip_prefix(root).map(Path::to_owned)));
            }
        }
        Ok(found)
    }
}
