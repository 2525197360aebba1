//! Measures the room for a heap dump before each start. `plan::heap_dump` decides.
//!
//! Effects: reads the free space of a file system, on a thread that may hang.

use std::time::Duration;

use crate::machine::background::spawn;
use crate::machine::capacity::Capacity;
use crate::machine::deadline::Deadline;
use crate::plan::{MemoryBudget, ServiceSpec, heap_dump};

/// An operator's path for the dump may be on a disk that hangs, and that the JVM does not need.
const LIMIT: Duration = Duration::from_secs(2);

/// As [`heap_dump::fit`]. If the free space is unknown, `spec` stays as it is. Blocks.
pub(super) fn fit(spec: &mut ServiceSpec, memory: &MemoryBudget) -> Option<String> {
    let place = heap_dump::place(spec)?;
    let measured = spawn(move || place.ancestors().find_map(|path| Capacity::of(path).ok()));
    heap_dump::fit(spec, memory, measured.wait(Deadline::after(LIMIT))??.free)
}
