//! Whether a JVM that starts now may write a heap dump. Plain Kafka writes none, so ours must not fill a file system.
//!
//! The plan always has the option, and a run without room gets a placeholder for it. So the free space is never a
//! difference between a JVM and its plan, and never the reason for a restart.

use std::path::PathBuf;

use crate::model::{MIB, size};

use super::{MemoryBudget, ServiceSpec};

pub(super) const DUMPS_HEAP: &str = "-XX:+HeapDumpOnOutOfMemoryError";
/// Takes the place of that option in one run. The JVM ignores it.
pub(super) const DUMPS_NO_HEAP: &str = "-Dkafka-node.no-room-for-heap-dump=true";
pub(super) const PATH_OPTION: &str = "-XX:HeapDumpPath=";

/// What must remain for the system, the GC logs and kafka-node's own files.
const SPARE: u64 = 512 * MIB;

/// The file or directory of the dump; `None` if the operator's own option decides whether there is one.
pub fn place(spec: &ServiceSpec) -> Option<PathBuf> {
    let is_switch = |arg: &&str| *arg == DUMPS_HEAP || *arg == "-XX:-HeapDumpOnOutOfMemoryError";
    let args = || spec.args.iter().map(|arg| arg.text.as_str());
    if args().filter(is_switch).count() != 1 {
        return None;
    }
    args().rev().find_map(|arg| arg.strip_prefix(PATH_OPTION)).map(|path| spec.directory.join(path))
}

/// Leaves the dump out if its [`place`] has too few `free` bytes, and returns a sentence about that. The dumps of all
/// JVMs of the node must fit, because none of them learns that another one has written its own.
pub fn fit(spec: &mut ServiceSpec, memory: &MemoryBudget, free: u64) -> Option<String> {
    let (place, needed) = (place(spec)?, memory.heaps().saturating_add(SPARE));
    if free >= needed {
        return None;
    }
    DUMPS_NO_HEAP.clone_into(&mut spec.args.iter_mut().find(|arg| arg.text == DUMPS_HEAP)?.text);
    let (role, place, free, needed) = (spec.role(), place.display(), size(free), size(needed));
    Some(format!("{role} writes no heap dump in this run: the disk of {place} has {free} free, but needs {needed}"))
}
