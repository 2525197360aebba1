//! Time and random numbers as pure code receives them: as arguments, never by calling a clock. Also formats and parses
//! durations and dates.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;

/// A point in time on the supervisor's monotonic clock: nanoseconds since an origin that the caller chooses.
///
/// The runtime sets the origin when it starts; a simulation starts at zero. Conversion to wall-clock time only happens
/// for output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(u64);

impl Moment {
    pub const ZERO: Moment = Moment(0);

    /// The moment that is `since_origin` after the origin. Limited to 584 years.
    pub fn from_origin(since_origin: Duration) -> Moment {
        Moment(u64::try_from(since_origin.as_nanos()).unwrap_or(u64::MAX))
    }

    pub fn since_origin(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;

    fn add(self, rhs: Duration) -> Moment {
        Moment(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Moment {
    type Output = Moment;

    fn sub(self, rhs: Duration) -> Moment {
        Moment(self.0.saturating_sub(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}s", self.since_origin().as_secs_f64())
    }
}

/// SplitMix64 (Steele, Lea, Flood 2014): small, fast, and good enough for jitter and simulated schedules.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// The same `seed` always results in the same numbers.
    pub fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number in `0..bound`; 0 if `bound` is 0. The modulo makes some numbers slightly more likely, which does not
    /// matter for jitter or a schedule.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.next_u64() % bound }
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// A duration for people: `12 s`, `3m 12s`, `2h 5m`, `3d 4h`. With a precision (`{:.1}`), durations below one minute
/// have decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span(pub Duration);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
        match f.precision() {
            Some(decimals) if minutes == 0 => write!(f, "{:.decimals$} s", self.0.as_secs_f64()),
            _ if minutes == 0 => write!(f, "{seconds} s"),
            _ if hours == 0 => write!(f, "{minutes}m {}s", seconds % 60),
            _ if days == 0 => write!(f, "{hours}h {}m", minutes % 60),
            _ => write!(f, "{days}d {}h", hours % 24),
        }
    }
}

/// Units of systemd.time(7) with their length in seconds. `m` is minutes, `M` is months.
const UNITS: [(&[&str], f64); 9] = [
    (&["us", "usec", "µs", "μs"], 1e-6),
    (&["ms", "msec"], 1e-3),
    (&["", "s", "sec", "second", "seconds"], 1.0),
    (&["m", "min", "minute", "minutes"], 60.0),
    (&["h", "hr", "hour", "hours"], 3_600.0),
    (&["d", "day", "days"], 86_400.0),
    (&["w", "week", "weeks"], 604_800.0),
    (&["M", "month", "months"], 2_629_800.0),
    (&["y", "year", "years"], 31_557_600.0),
];

/// Parses a duration as systemd's files have it: `30s`, `1min 30s`, `500ms`, `1.5h`. A number without a unit is in
/// seconds. `infinity` is [`Duration::MAX`].
pub fn systemd_span(text: &str) -> Option<Duration> {
    let mut rest = text.trim();
    if rest == "infinity" {
        return Some(Duration::MAX);
    }
    let mut seconds = 0.0;
    loop {
        let (number, after) = split(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, after) = split(after.trim_start(), |c| c.is_alphabetic());
        let (_, length) = UNITS.iter().find(|(names, _)| names.contains(&unit))?;
        seconds += number.parse::<f64>().ok()? * length;
        rest = after.trim_start();
        if rest.is_empty() {
            return Duration::try_from_secs_f64(seconds).ok();
        }
    }
}

fn split(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

/// Formats seconds since 1970 in UTC as `2026-01-01T00:00:00`. The caller adds the `Z`.
pub fn date_and_time(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok().and_then(|seconds| UtcDateTime::from_unix_timestamp(seconds).ok());
    let at = at.unwrap_or(UtcDateTime::MAX);
    format!("{}T{:02}:{:02}:{:02}", at.date(), at.hour(), at.minute(), at.second())
}

/// The reverse of [`date_and_time`]: parses a text with its `Z`, and optionally with milliseconds. `None` for any other
/// text.
pub fn since_1970(text: &str) -> Option<Duration> {
    let at = UtcDateTime::parse(text, &Rfc3339).ok().filter(|_| text.ends_with('Z'))?;
    (at - UtcDateTime::UNIX_EPOCH).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_has_two_units_at_most() {
        let check = |seconds, expected: &str| assert_eq!(Span(Duration::from_secs(seconds)).to_string(), expected);
        check(0, "0 s");
        check(59, "59 s");
        check(60, "1m 0s");
        check(192, "3m 12s");
        check(3600, "1h 0m");
        check(7559, "2h 5m");
        check(86_399, "23h 59m");
        check(273_600, "3d 4h");
        assert_eq!(format!("{:.1}", Span(Duration::from_millis(1_250))), "1.2 s");
        assert_eq!(format!("{:.1}", Span(Duration::from_millis(192_900))), "3m 12s");
    }

    #[test]
    fn spans_are_those_of_systemd() {
        let check = |text, millis| assert_eq!(systemd_span(text), Some(Duration::from_millis(millis)), "{text}");
        check("30s", 30_000);
        check("30", 30_000);
        check("1min", 60_000);
        check("1min 30s", 90_000);
        check("5min 20s", 320_000);
        check("2 min", 120_000);
        check("1h30m", 5_400_000);
        check("500ms", 500);
        check("1.5s", 1_500);
        check(".25 sec", 250);
        check("2 weeks", 1_209_600_000);
        check("0", 0);
        assert_eq!(systemd_span("infinity"), Some(Duration::MAX));
        for garbage in [
            "",
            "s",
            "-1s",
            "1x",
            "1.2.3s",
            "99999999999999999999",
            "1 s x",
            ".",
            "5 fortnights",
            "99999999999999 years",
        ] {
            assert_eq!(systemd_span(garbage), None, "{garbage}");
        }
    }

    #[test]
    fn times_are_seconds_since_1970() {
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2000-03-01T00:00:00Z", Some(951_868_800)),
            ("2024-02-29T12:00:00.250Z", Some(1_709_208_000)),
            ("2026-01-01T00:00:00Z", Some(1_767_225_600)),
            ("2026-01-01T00:00:00", None),
            ("2026-02-31T00:00:00Z", None),
            ("2026-13-01T00:00:00Z", None),
            ("1969-12-31T00:00:00Z", None),
            ("99999999999999999999-01-01T00:00:00Z", None),
            ("2026-01-01-01T00:00:00Z", None),
            ("", None),
            ("Z", None),
        ] {
            assert_eq!(since_1970(text).map(|since| since.as_secs()), expected, "{text}");
        }
    }
}
