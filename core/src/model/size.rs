//! Sizes of memory and disks in bytes: parsing, and texts for people and for the JVM. Also the JVM options that set the
//! heap.

/// One megabyte as the JVM counts it.
pub const MIB: u64 = 1 << 20;
pub const GIB: u64 = 1 << 30;

/// A size for people: `512 MB`, `7.6 GB`.
pub fn size(bytes: u64) -> String {
    if bytes >= 10 * GIB || (bytes >= GIB && bytes.is_multiple_of(GIB)) {
        format!("{} GB", bytes / GIB)
    } else if bytes >= 4 * GIB {
        format!("{:.1} GB", bytes as f64 / GIB as f64)
    } else {
        format!("{} MB", bytes / MIB)
    }
}

/// A rate for people: `300 kB/s`, `1.5 MB/s`.
pub fn per_second(bytes: u64) -> String {
    if bytes < MIB { format!("{} kB/s", bytes / 1024) } else { format!("{:.1} MB/s", bytes as f64 / MIB as f64) }
}

/// The exact size for a JVM option. Never in gigabytes: a different text for the same heap would look like a change of
/// a running JVM's options.
pub fn jvm_size(bytes: u64) -> String {
    if bytes.is_multiple_of(MIB) { format!("{}m", bytes / MIB) } else { bytes.to_string() }
}

/// Parses a size as the JVM does: digits, then optionally k, m, g or t in either case.
pub fn parse_size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let shift = match text.get(digits.len()..)?.to_ascii_lowercase().as_str() {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(1 << shift)
}

/// What a JVM option sets. The JVM uses the last option that sets the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeapOption {
    /// The maximum size.
    MaxSize,
    /// The initial size.
    InitialSize,
    /// The maximum size in percent of the memory. A size in bytes overrides all shares of memory, in any order.
    MaxPercentage,
    /// The maximum size as a fraction of the memory: 4 is a quarter.
    MaxFraction,
    /// The memory that the shares refer to.
    Memory,
    /// The initial size as a share of the memory.
    InitialShare,
    /// A limit that only matters on small machines, or while the heap shrinks.
    Minimum,
}

/// The prefixes of all options that set the heap.
const HEAP_OPTIONS: [(&str, HeapOption); 12] = [
    ("-Xmx", HeapOption::MaxSize),
    ("-XX:MaxHeapSize=", HeapOption::MaxSize),
    ("-Xms", HeapOption::InitialSize),
    ("-XX:InitialHeapSize=", HeapOption::InitialSize),
    ("-XX:MaxRAMPercentage=", HeapOption::MaxPercentage),
    ("-XX:MaxRAMFraction=", HeapOption::MaxFraction),
    ("-XX:MaxRAM=", HeapOption::Memory),
    ("-XX:InitialRAMPercentage=", HeapOption::InitialShare),
    ("-XX:InitialRAMFraction=", HeapOption::InitialShare),
    ("-XX:MinHeapSize=", HeapOption::Minimum),
    ("-XX:MinRAMPercentage=", HeapOption::Minimum),
    ("-XX:MinRAMFraction=", HeapOption::Minimum),
];

impl HeapOption {
    /// What a JVM option sets, and its value; `None` if it does not set the heap.
    pub fn of(option: &str) -> Option<(HeapOption, &str)> {
        HEAP_OPTIONS.iter().find_map(|(name, kind)| Some((*kind, option.strip_prefix(name)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_the_jvm_reads_them() {
        let cases = [("2g", Some(2 * GIB)), ("512M", Some(512 * MIB)), ("1048576k", Some(GIB)), ("77", Some(77))];
        for (text, expected) in cases.into_iter().chain([("", None), ("g", None), ("1x", None), ("99999999999t", None)])
        {
            assert_eq!(parse_size(text), expected, "{text}");
        }
    }

    #[test]
    fn sizes_are_written_for_people_and_for_the_jvm() {
        assert_eq!(
            [512 * MIB, 1888 * MIB, GIB, 7 * GIB + 600 * MIB, 64 * GIB].map(size),
            ["512 MB", "1888 MB", "1 GB", "7.6 GB", "64 GB"]
        );
        assert_eq!([GIB, GIB + 1].map(jvm_size), ["1024m".to_string(), (GIB + 1).to_string()]);
    }

    #[test]
    fn a_heap_option_is_known_by_its_name() {
        assert_eq!(HeapOption::of("-Xmx2g"), Some((HeapOption::MaxSize, "2g")));
        assert_eq!(HeapOption::of("-XX:MaxRAM=4g"), Some((HeapOption::Memory, "4g")));
        assert_eq!(HeapOption::of("-XX:MaxRAMFraction=4"), Some((HeapOption::MaxFraction, "4")));
        assert_eq!(HeapOption::of("-Xss1m"), None);
    }
}
