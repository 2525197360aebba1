//! Divides the memory of a node between the two heaps, the memory that JVMs use outside their heaps, and the page
//! cache. `make` calls it.
//!
//! The rule (`docs/development/facts.md`): the broker needs little heap and depends on the page cache; ZooKeeper keeps
//! its whole tree in the heap. A heap that does not fit is refused only later, by `checks`, so that `kafka-node plan`
//! can still print the problem.

use crate::config::{Config, ConfigWarning, Heap, JvmOption};
use crate::model::{GIB, HeapOption, MIB, Role, Roles, parse_size, size};

use super::{HostFacts, MemoryBudget, MemoryShare};

/// Heap sizes are multiples of this, the largest region size of G1, so that no part of a heap is unused.
const STEP: u64 = 32 * MIB;
/// Heaps that had to be reduced are multiples of this smaller step: on a small machine every bit counts.
const FINE_STEP: u64 = 16 * MIB;

/// The largest heap that Kafka gets automatically (`docs/development/facts.md`).
const KAFKA_CAP: u64 = 6 * GIB;
/// Smallest and largest heap that ZooKeeper gets automatically: on a node with a broker, and on a node without one.
const ZOOKEEPER_BOUNDS: (u64, u64) = (256 * MIB, GIB);
const ZOOKEEPER_ALONE_BOUNDS: (u64, u64) = (256 * MIB, 2 * GIB);

/// Heaps are never reduced below these sizes. Kafka's log cleaner alone needs 128 MB of heap
/// (`log.cleaner.dedupe.buffer.size`).
const KAFKA_FLOOR: u64 = 256 * MIB;
const ZOOKEEPER_FLOOR: u64 = 64 * MIB;

/// Memory that a JVM uses outside its heap: metaspace, compiled code, threads, G1's tables, direct buffers.
/// `docs/development/facts.md` has 330 MB (Kafka) and 84 MB (ZooKeeper) of RSS after a start, including the young heap;
/// code and buffers grow under load.
const KAFKA_OUTSIDE_HEAP: u64 = 256 * MIB;
const ZOOKEEPER_OUTSIDE_HEAP: u64 = 96 * MIB;

/// The heap that the operator sets in `jvm_options`. The configuration refuses such options together with `heap`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OperatorHeap {
    /// Bytes and place of the last option that sets the maximum heap.
    pub max: Option<(u64, String)>,
    /// An option sets the maximum heap as a share of memory, so kafka-node must not add -Xms and -Xmx.
    pub by_share: bool,
    /// An option sets the initial heap.
    pub min: bool,
}

/// Reads the heap settings in `options`; `total` is the memory that shares refer to.
pub(super) fn operator_heap(options: &[JvmOption], total: u64) -> OperatorHeap {
    let mut heap = OperatorHeap::default();
    let mut sized = false;
    for option in options {
        let Some((kind, value)) = HeapOption::of(&option.text) else { continue };
        let max = match kind {
            HeapOption::MaxSize => parse_size(value),
            HeapOption::MaxPercentage => {
                let percent = value.parse::<f64>().ok().map(|percent| percent.clamp(0.0, 100.0));
                percent.map(|percent| (total as f64 * percent / 100.0) as u64)
            }
            HeapOption::MaxFraction => value.parse().ok().and_then(|part| total.checked_div(part)),
            // The JVM uses a quarter of the memory that this option states.
            HeapOption::Memory => parse_size(value).map(|memory| memory / 4),
            HeapOption::InitialSize | HeapOption::InitialShare => {
                heap.min = true;
                None
            }
            HeapOption::Minimum => None,
        };
        let Some(bytes) = max else { continue };
        let is_size = kind == HeapOption::MaxSize;
        // A size overrides a share, in any order.
        if is_size || !sized {
            heap.max = Some((bytes, option.place.clone()));
        }
        sized |= is_size;
        heap.by_share |= !is_size;
    }
    heap
}

/// The heap of one service.
struct ServiceHeap {
    share: MemoryShare,
    /// The heap size that kafka-node would choose, even if the operator set another one.
    rule: u64,
    /// kafka-node chose the size, so it may reduce it.
    is_auto: bool,
}

/// Divides the memory, and returns warnings about the result.
pub(super) fn budget(config: &Config, facts: &HostFacts) -> (MemoryBudget, Vec<ConfigWarning>) {
    // A controller in the broker's JVM has no heap of its own.
    let roles = if config.this_node().is_combined() { Roles::only(Role::Kafka) } else { config.this_node().roles };
    let total = total(facts);
    let quorum = config.quorum();
    let mut member = service_heap(quorum, config, total.bytes, roles);
    if config.this_node().is_combined() {
        "the controller uses the broker's heap".clone_into(&mut member.share.why);
    }
    let mut kafka = service_heap(Role::Kafka, config, total.bytes, roles);
    let outside_heap = outside_heap(roles.member(), roles.kafka);

    let mut warnings = Vec::new();
    if shrink(&mut member, &mut kafka, total.bytes, outside_heap) {
        let heaps = [(quorum, member.share.bytes), (Role::Kafka, kafka.share.bytes)].into_iter();
        let heaps: Vec<String> =
            heaps.filter(|(_, bytes)| *bytes > 0).map(|(role, bytes)| format!("{} ({role})", size(bytes))).collect();
        warnings.push(ConfigWarning::of_all(format!(
            "{} of memory is too little for this node's JVMs under load: the heaps are reduced to {}; give this machine 4 GB or more",
            size(total.bytes), heaps.join(" and ")
        )));
    }
    let heaps = member.share.bytes.saturating_add(kafka.share.bytes);
    let page_cache = MemoryShare {
        bytes: total.bytes.saturating_sub(heaps).saturating_sub(outside_heap),
        why: format!("the total minus the heaps, minus {} that the JVMs use outside their heaps", size(outside_heap)),
    };
    if page_cache.bytes < total.bytes / 2 {
        warnings.push(ConfigWarning::of_all(format!(
            "only {} of {} are left for the page cache, through which Kafka reads and writes its log segments: reduce the heaps or add memory",
            size(page_cache.bytes), size(total.bytes)
        )));
    }
    (MemoryBudget { total, quorum_heap: member.share, kafka_heap: kafka.share, page_cache }, warnings)
}

/// The memory that the JVMs of the node use in total, inside and outside their heaps.
pub fn jvm_memory(memory: &MemoryBudget) -> u64 {
    memory.heaps().saturating_add(outside_heap(memory.quorum_heap.bytes > 0, memory.kafka_heap.bytes > 0))
}

fn outside_heap(has_member: bool, has_broker: bool) -> u64 {
    u64::from(has_member) * ZOOKEEPER_OUTSIDE_HEAP + u64::from(has_broker) * KAFKA_OUTSIDE_HEAP
}

fn total(facts: &HostFacts) -> MemoryShare {
    match facts.cgroup_memory {
        Some(bytes) if bytes < facts.memory => {
            MemoryShare { bytes, why: format!("memory limit of the cgroup; the machine has {}", size(facts.memory)) }
        }
        _ => MemoryShare {
            bytes: facts.memory,
            why: "memory of the machine; the cgroup does not limit it further".to_owned(),
        },
    }
}

fn service_heap(role: Role, config: &Config, total: u64, roles: Roles) -> ServiceHeap {
    if !roles.has(role) {
        let share = MemoryShare { bytes: 0, why: "this node does not have this role".to_owned() };
        return ServiceHeap { share, rule: 0, is_auto: false };
    }
    let (rule, rule_why) = rule(role, total, roles);
    let (heap, options) = config.jvm(role);
    let (bytes, why) = match (operator_heap(options, total).max, heap) {
        (Some((bytes, place)), _) => (bytes, format!("[{role}] jvm_options, {place}")),
        (None, Heap::Bytes(bytes)) if config.this_node().overrides(role, "heap") => {
            (bytes, format!("[[node]] {role}.heap"))
        }
        (None, Heap::Bytes(bytes)) => (bytes, format!("[{role}] heap")),
        (None, Heap::Auto) => {
            let share = MemoryShare { bytes: rule, why: rule_why.to_owned() };
            return ServiceHeap { share, rule, is_auto: true };
        }
    };
    ServiceHeap { share: MemoryShare { bytes, why }, rule, is_auto: false }
}

/// The heap that a service gets if the operator does not set one, and why.
fn rule(role: Role, total: u64, roles: Roles) -> (u64, &'static str) {
    match role {
        Role::Kafka => (
            rounded((total / 4).clamp(KAFKA_FLOOR, KAFKA_CAP)),
            "a quarter of memory (at least 256 MB, at most 6 GB): a broker needs little heap, because it reads and writes through the page cache",
        ),
        Role::Controller => (
            rounded((total / 10).clamp(ZOOKEEPER_BOUNDS.0, ZOOKEEPER_BOUNDS.1)),
            "a tenth of memory (at least 256 MB, at most 1 GB): a controller keeps the cluster's metadata, which is small, in its heap",
        ),
        Role::ZooKeeper if roles.kafka => (
            rounded((total / 10).clamp(ZOOKEEPER_BOUNDS.0, ZOOKEEPER_BOUNDS.1)),
            "a tenth of memory (at least 256 MB, at most 1 GB): ZooKeeper keeps its data tree in the heap, and Kafka stores little in it",
        ),
        Role::ZooKeeper => (
            rounded((total / 4).clamp(ZOOKEEPER_ALONE_BOUNDS.0, ZOOKEEPER_ALONE_BOUNDS.1)),
            "a quarter of memory (at least 256 MB, at most 2 GB): ZooKeeper keeps its data tree in the heap, and no broker runs on this node",
        ),
    }
}

/// Reduces the heaps that kafka-node chose until half of the memory is left for the page cache, or until the heaps
/// reach their minimum. Returns true if it had to reduce them.
///
/// This is for small machines. A heap that the operator set counts with at most the size that kafka-node would choose,
/// so that a large heap for the broker does not starve ZooKeeper. A separate warning tells the operator that the page
/// cache is too small.
fn shrink(member: &mut ServiceHeap, kafka: &mut ServiceHeap, total: u64, outside_heap: u64) -> bool {
    let sum = |is_auto: bool| -> u64 {
        let heaps = [&*member, &*kafka].into_iter().filter(|heap| heap.is_auto == is_auto);
        heaps.map(|heap| heap.share.bytes.min(heap.rule)).sum()
    };
    let wanted = sum(true);
    let room = (total / 2).saturating_sub(outside_heap).saturating_sub(sum(false));
    if wanted <= room {
        return false;
    }
    for (heap, floor) in [(member, ZOOKEEPER_FLOOR), (kafka, KAFKA_FLOOR)] {
        if heap.is_auto {
            let share = &mut heap.share;
            let part = u128::from(share.bytes) * u128::from(room) / u128::from(wanted);
            let part = u64::try_from(part).unwrap_or(share.bytes) / FINE_STEP * FINE_STEP;
            share.bytes = part.max(floor).min(share.bytes);
            share.why.push_str(&format!("; reduced to {} to leave memory for the page cache", size(share.bytes)));
        }
    }
    true
}

fn rounded(bytes: u64) -> u64 {
    (bytes / STEP * STEP).max(STEP)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(text: &str) -> JvmOption {
        JvmOption { text: text.into(), place: "node.toml:7".into() }
    }

    #[test]
    fn the_last_word_about_the_heap_wins() {
        let heap = operator_heap(&[option("-Xmx1g"), option("-XX:MaxHeapSize=2g"), option("-Xms1g")], 8 * GIB);
        assert_eq!(heap, OperatorHeap { max: Some((2 * GIB, "node.toml:7".into())), by_share: false, min: true });
        let heap = operator_heap(&[option("-XX:MaxRAMPercentage=25")], 8 * GIB);
        assert_eq!(heap, OperatorHeap { max: Some((2 * GIB, "node.toml:7".into())), by_share: true, min: false });
        let largest = |text| operator_heap(&[option(text)], 8 * GIB).max.map(|(bytes, _)| bytes);
        assert_eq!([largest("-XX:MaxRAMFraction=4"), largest("-XX:MaxRAM=4g")], [Some(2 * GIB), Some(GIB)]);
        assert_eq!([largest("-XX:MaxRAMFraction=0"), largest("-XX:MaxRAMPercentage=x")], [None, None]);
    }
}
