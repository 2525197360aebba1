//! The two clocks: a monotonic one for the supervisor's decisions (`runtime` owns it), and the wall clock for times
//! that people read.
//!
//! Times for people and scripts are always RFC 3339 in UTC.
//!
//! Effects: reads both clocks; no other code in the supervisor's loop does.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::model::{Moment, date_and_time, since_1970};

/// The supervisor's clock. Its origin is one year before the clock was created, so that events from before the
/// supervisor started also have a [`Moment`]. Anything older counts as one year old.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    created: Instant,
}

/// Time between the origin and the creation of the clock.
const ORIGIN_AGE: Duration = Duration::from_secs(365 * 86_400);

impl Clock {
    pub fn start() -> Clock {
        Clock { created: Instant::now() }
    }

    pub fn now(&self) -> Moment {
        Moment::from_origin(ORIGIN_AGE + self.created.elapsed())
    }

    /// Converts `moment` for use with a timer.
    pub fn instant(&self, moment: Moment) -> Instant {
        // A moment 584 years away would overflow some clocks. One day is good enough, since it does no harm if a timer
        // fires early.
        let ahead = self.created.checked_add(moment.since_origin().saturating_sub(ORIGIN_AGE));
        ahead.unwrap_or_else(|| Instant::now() + Duration::from_secs(86_400))
    }

    /// Returns a function that converts past moments into times for people, with a precision of one second.
    pub fn present(&self) -> impl Fn(Moment) -> String + use<> {
        counted_back(self.now(), SystemTime::now())
    }
}

/// Converts moments into times for people, if the moment `now` is the wall-clock time `wall`. Times are calculated
/// backwards from the present, so that earlier events get the right time if the system clock is corrected after boot.
pub(crate) fn counted_back(now: Moment, wall: SystemTime) -> impl Fn(Moment) -> String {
    move |moment| rfc3339(wall.checked_sub(now.since(moment)).unwrap_or(UNIX_EPOCH))
}

/// The seconds since 1970.
pub(crate) fn unix_seconds() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

pub(crate) fn unix_millis() -> i64 {
    i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

/// `2026-01-01T00:00:00Z`. Times before 1970 are shown as 1970: if the clock is that wrong, there is no better answer.
pub fn rfc3339(time: SystemTime) -> String {
    let (seconds, _) = since_epoch(time);
    format!("{}Z", date_and_time(seconds))
}

/// `2026-01-01T00:00:00.123Z`: for log entries, of which several may be written within a second.
pub fn rfc3339_millis(time: SystemTime) -> String {
    let (seconds, millis) = since_epoch(time);
    format!("{}.{millis:03}Z", date_and_time(seconds))
}

/// Parses the output of `rfc3339` and [`rfc3339_millis`]; `None` for any other text.
pub fn from_rfc3339(text: &str) -> Option<SystemTime> {
    UNIX_EPOCH.checked_add(since_1970(text)?)
}

fn since_epoch(time: SystemTime) -> (u64, u32) {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    (since.as_secs(), since.subsec_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_rfc_3339_in_utc() {
        // Seconds from `date -u -d ... +%s`.
        for (seconds, expected) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_077_926_399, "2004-02-27T23:59:59Z"),
            (1_767_225_600, "2026-01-01T00:00:00Z"),
            (1_735_689_599, "2024-12-31T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (253_402_300_799, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(rfc3339(UNIX_EPOCH + Duration::from_secs(seconds)), expected);
            assert_eq!(from_rfc3339(expected), Some(UNIX_EPOCH + Duration::from_secs(seconds)));
        }
        let odd = UNIX_EPOCH + Duration::from_millis(1_767_225_600_007);
        assert_eq!(rfc3339_millis(odd), "2026-01-01T00:00:00.007Z");
        assert_eq!(from_rfc3339("2026-01-01T00:00:00.007Z"), Some(odd));
        for other in
            ["", "Z", "2026-01-01", "2026-13-01T00:00:00Z", "1969-01-01T00:00:00Z", "9-9-9-9T1:1:1Z", "aT:b:c.dZ"]
        {
            assert_eq!(from_rfc3339(other), None, "{other}");
        }
        assert_eq!(rfc3339(UNIX_EPOCH - Duration::from_secs(5)), "1970-01-01T00:00:00Z");
    }

    #[test]
    fn a_moment_of_the_past_is_counted_back_from_the_present() {
        let wall = UNIX_EPOCH + Duration::from_secs(1_767_225_600);
        let time_of = counted_back(Moment::from_origin(Duration::from_secs(100)), wall);
        assert_eq!(time_of(Moment::from_origin(Duration::from_secs(40))), "2025-12-31T23:59:00Z");
        assert_eq!(time_of(Moment::from_origin(Duration::from_secs(160))), "2026-01-01T00:00:00Z");
    }
}
