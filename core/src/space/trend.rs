//! Forecasts when the free bytes or inodes of one disk run out.
//!
//! A working retention makes a saw-tooth: the disk fills for minutes or hours, and then recovers. So a fall counts only
//! below the level from which the disk has recovered before, or if it is much steeper than it was then.

use std::collections::VecDeque;
use std::time::Duration;

use crate::model::Moment;

/// The lowest values of periods of so many seconds are compared.
const PERIODS: [u64; 5] = [4, 15, 60, 600, 3600];
/// A forecast reaches this many periods ahead, and twice as far once it is announced.
const REACH: u32 = 30;
/// The present rate is the mean of this time. Kafka's quotas work in bursts of about this length.
pub(super) const WINDOW: Duration = Duration::from_secs(11);
/// More than a week, after which Kafka by default rolls the segments of all quiet partitions.
const TROUGHS_LAST: Duration = Duration::from_secs(15 * 86_400);
const MOST_TROUGHS: usize = 100;
/// A fall that is this many times as fast as those before the troughs is something new.
const STEEPER: f64 = 3.0;

#[derive(Debug)]
pub struct Trend {
    /// A smaller rise is noise.
    least_rise: u64,
    recent: VecDeque<(Moment, u64)>,
    is_rising: bool,
    troughs: Vec<Trough>,
    scales: [Scale; PERIODS.len()],
    time_left: Option<Duration>,
}

/// A level from which the disk has recovered.
#[derive(Clone, Copy, Debug)]
struct Trough {
    at: Moment,
    free: u64,
    rise: u64,
    /// It says nothing about a higher level.
    highest: u64,
    /// Of the writes before it.
    rate: f64,
}

#[derive(Debug)]
struct Scale {
    period: Duration,
    /// The beginning and the lowest value of the present period.
    open: Option<(Moment, u64)>,
    /// The end and the lowest value of the last three periods.
    lows: VecDeque<(Moment, u64)>,
}

impl Trend {
    pub fn new(least_rise: u64) -> Trend {
        let scale = |seconds| Scale { period: Duration::from_secs(seconds), open: None, lows: VecDeque::new() };
        let scales = PERIODS.map(scale);
        Trend { least_rise, recent: VecDeque::new(), is_rising: false, troughs: Vec::new(), scales, time_left: None }
    }

    pub fn add(&mut self, now: Moment, free: u64) {
        let before = self.recent.back().map_or(free, |(_, free)| *free);
        let rise = free.saturating_sub(before);
        let was_rising = std::mem::replace(&mut self.is_rising, rise >= self.least_rise);
        if self.is_rising && !was_rising {
            self.troughs.push(Trough { at: now, free: before, rise, highest: free, rate: self.rate_of_writes() });
        }
        if let Some(last) = self.troughs.last_mut()
            && self.is_rising
        {
            last.highest = free.saturating_add(free.saturating_sub(last.free) / 2);
        }
        self.forget_troughs(now);
        self.recent.push_back((now, free));
        while self.recent.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            self.recent.pop_front();
        }
        self.scales.iter_mut().for_each(|scale| scale.add(now, free));
        self.time_left = self.scales.iter().find_map(|scale| self.forecast(scale, now, free));
    }

    /// `None` if no end is in sight.
    pub fn time_left(&self) -> Option<Duration> {
        self.time_left
    }

    /// By how much the free amount falls in a second, at present.
    pub(super) fn rate(&self) -> f64 {
        self.recent.front().zip(self.recent.back()).map_or(0.0, |(first, last)| fall(*first, *last))
    }

    /// As [`Trend::rate`], but no more than since the value before. One large file is no rate.
    pub(super) fn lasting_rate(&self) -> f64 {
        let before = self.recent.iter().nth_back(1);
        before.zip(self.recent.back()).map_or(0.0, |(before, last)| fall(*before, *last)).min(self.rate())
    }

    /// Whether the last value was clearly higher than the one before.
    pub(super) fn is_rising(&self) -> bool {
        self.is_rising
    }

    /// Adds `amount` to the values of the present fall.
    pub(super) fn raise(&mut self, amount: u64) {
        let lows = self.scales.iter_mut().flat_map(|scale| scale.lows.iter_mut().chain(&mut scale.open));
        self.recent.iter_mut().chain(lows).for_each(|(_, free)| *free = free.saturating_add(amount));
    }

    fn forecast(&self, scale: &Scale, now: Moment, free: u64) -> Option<Duration> {
        let [first, second, third] = [*scale.lows.front()?, *scale.lows.get(1)?, *scale.lows.get(2)?];
        // One large file is a step, and no trend.
        let rate = fall(first, second).min(fall(second, third));
        let left = Duration::try_from_secs_f64(free as f64 / rate).ok()?;
        let reach = scale.period * if self.time_left.is_some() { 2 * REACH } else { REACH };
        let has_new_room = free.saturating_sub(first.1) > first.1.saturating_sub(third.1);
        // The troughs of these periods are part of the fall.
        (left < reach && !has_new_room && !self.has_recovered(free, now - scale.period * 3)).then_some(left)
    }

    /// Whether the disk has recovered from `free` twice by the time `until`. Once may have been an operator.
    fn has_recovered(&self, free: u64, until: Moment) -> bool {
        let rate = self.rate_of_writes();
        let levels = |it: &Trough| it.free - (it.rise / 2).min(it.free / 4)..=it.highest;
        let covers = |it: &&Trough| levels(it).contains(&free) && rate <= it.rate * STEEPER;
        self.troughs.iter().filter(|it| it.at <= until).filter(covers).count() >= 2
    }

    /// As [`Trend::rate`], but deletions do not count.
    fn rate_of_writes(&self) -> f64 {
        let steps = self.recent.iter().zip(self.recent.iter().skip(1)).filter(|(one, next)| next.1 <= one.1);
        let (written, time) = steps.fold((0, Duration::ZERO), |(written, time), (one, next)| {
            (written + (one.1 - next.1), time + next.0.since(one.0))
        });
        written as f64 / time.as_secs_f64().max(1.0)
    }

    /// The two troughs that are closest for their age become one.
    fn forget_troughs(&mut self, now: Moment) {
        self.troughs.retain(|it| now.since(it.at) < TROUGHS_LAST);
        if self.troughs.len() <= MOST_TROUGHS {
            return;
        }
        let pairs = self.troughs.iter().zip(self.troughs.iter().skip(1)).enumerate();
        let closest =
            pairs.max_by_key(|(_, (one, next))| now.since(one.at).as_secs() / (next.at.since(one.at).as_secs() + 1));
        if let Some((index, (one, next))) = closest {
            let lower = if one.free < next.free { *one } else { *next };
            let joined = Trough { highest: one.highest.max(next.highest), ..lower };
            self.troughs.splice(index..index + 2, [joined]);
        }
    }
}

impl Scale {
    fn add(&mut self, now: Moment, free: u64) {
        let (since, low) = self.open.get_or_insert((now, free));
        *low = free.min(*low);
        // Samples come a little early or late.
        if now.since(*since) + Duration::from_millis(500) >= self.period {
            self.lows.push_back((now, *low));
            self.open = Some((now, u64::MAX));
        }
        if self.lows.len() > 3 {
            self.lows.pop_front();
        }
    }
}

/// In a second; 0 for a rise.
fn fall(earlier: (Moment, u64), later: (Moment, u64)) -> f64 {
    earlier.1.saturating_sub(later.1) as f64 / later.0.since(earlier.0).as_secs_f64().max(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{GIB, MIB};

    /// The seconds at which there is a forecast, each with the seconds left.
    fn alarms(seconds: u64, free: impl Fn(u64) -> u64) -> Vec<(u64, u64)> {
        let mut trend = Trend::new(MIB);
        let alarm = |second| {
            trend.add(Moment::from_origin(Duration::from_secs(86_400 + second)), free(second));
            assert!(trend.troughs.len() <= MOST_TROUGHS && trend.recent.len() <= 4);
            Some((second, trend.time_left()?.as_secs()))
        };
        (0..seconds).step_by(4).filter_map(alarm).collect()
    }

    #[test]
    fn a_steady_fall_is_named_early_with_its_end() {
        for (lasts, latest) in [(120, 12), (1800, 180), (10 * 3600, 3 * 3600), (72 * 3600, 43 * 3600)] {
            let found = alarms(lasts, |second| (lasts - second) * MIB);
            assert!(found[0].0 <= latest && found.len() as u64 == (lasts - found[0].0) / 4, "{lasts}: {:?}", found[0]);
            assert!(found.iter().all(|(second, left)| (second + left).abs_diff(lasts) <= 1), "{lasts}");
        }
    }

    #[test]
    fn two_deleted_topics_do_not_excuse_the_next_fall() {
        let free = |second: u64| match second {
            0..4700 => 5000 - second,
            4700..4760 => 5100 - second,
            4760..9000 => 5000,
            _ => 14_000 - second,
        };
        assert!(alarms(13_000, |second| free(second) * 100 * MIB).iter().any(|(second, _)| *second > 9000));
    }

    #[test]
    fn one_large_file_is_no_trend() {
        assert_eq!(alarms(20_000, |second| if second < 5000 { 500 * GIB } else { 9 * GIB } - second * 100), []);
    }

    #[test]
    fn a_saw_tooth_is_no_alarm_once_it_is_known() {
        for period in [10, 30, 300, 3600, 86_400] {
            let found = alarms(5 * period + 20_000, |second| (period + 40 - second % period) * MIB);
            assert!(found.iter().all(|(second, _)| *second <= 3 * period), "{period}: {:?}", found.last());
        }
    }

    #[test]
    fn a_saw_tooth_that_sinks_or_turns_steep_is_an_alarm() {
        let tooth = |second: u64| (300 - second % 300) * 10 * MIB;
        let sinking = alarms(40_000, |second| (40_000 - second) * MIB + tooth(second));
        assert!(sinking[0].0 < 20_000 && sinking.last().is_some_and(|it| it.0 > 39_000), "{:?}", sinking[0]);
        let steep = alarms(3100, |second| 10 * GIB + tooth(second) - second.saturating_sub(3010) * 100 * MIB);
        assert!(steep.iter().any(|(second, _)| (3010..3030).contains(second)), "{steep:?}");
    }
}
