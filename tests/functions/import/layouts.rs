//! Nodes with typical layouts: each is a small tree in `layouts`, next to the configuration that `import` creates from
//! it.

use std::fs;
use std::path::PathBuf;

use super::tree::{STOCK_OPTIONS, Tree};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/functions/import/layouts");

/// All layouts in order.
pub fn layouts() -> Vec<PathBuf> {
    let mut layouts: Vec<_> =
        fs::read_dir(FOLDER).expect("layouts").map(|entry| entry.expect("a file").path()).collect();
    layouts.retain(|path| path.extension().is_some_and(|ext| ext == "txt"));
    layouts.sort();
    assert!(layouts.len() > 15, "{layouts:?}");
    layouts
}

#[test]
fn every_layout_is_imported() {
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path(FOLDER);
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    let mut refused = Vec::new();
    for path in layouts() {
        let text = fs::read_to_string(&path).expect("text");
        let ended = Tree::unpacked(&text).import(&[]);
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        settings.bind(|| insta::assert_snapshot!(name.as_str(), ended.shown()));
        refused.extend((ended.code != 0).then(|| name.clone()));
        // Every option of the running JVM must be in the file or in the report, or be added by the start scripts.
        for option in text.lines().filter(|line| line.starts_with("-X") || line.starts_with("-D")) {
            let is_known = [&ended.out, &ended.err, STOCK_OPTIONS]
                .iter()
                .any(|text| text.to_lowercase().contains(&option.to_lowercase()));
            let is_known = is_known || option.contains("=config/") && ended.out.contains("=/opt/kafka/config/");
            let is_known = is_known || option.starts_with("-Xms") || option.starts_with("-Dcom.sun");
            refused.extend((!is_known).then(|| format!("{name} has no word for {option}")));
        }
    }
    assert!(refused.is_empty(), "{refused:?}");
}
