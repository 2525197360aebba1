//! Virtual time: nanoseconds since the start of the simulation. The clock of each node has another offset.

/// Nanoseconds of virtual time.
pub type Time = u64;

/// A millisecond.
pub const MS: Time = 1_000_000;
/// A second.
pub const SEC: Time = 1000 * MS;
/// A minute.
pub const MIN: Time = 60 * SEC;

/// Converts virtual time to a `Duration`.
pub fn to_duration(time: Time) -> std::time::Duration {
    std::time::Duration::from_nanos(time)
}

/// Converts a `Duration` to virtual time.
pub fn to_time(duration: std::time::Duration) -> Time {
    duration.as_nanos() as Time
}
