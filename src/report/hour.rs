//! This node's use of its resources in the last hour, for the graphs of the page. It is only in memory, and in no
//! report. Pure.

use std::collections::VecDeque;

use crate::model::ResourceUse;

/// The length of a slot, in milliseconds.
const SLOT: i64 = 30_000;
pub(crate) const SLOTS: usize = 120;
const HOUR: i64 = SLOT * SLOTS as i64;

/// Each slot has the worst value of each figure, because a mean would hide a short peak.
#[derive(Clone, Debug, Default)]
pub struct LastHour {
    /// At most `SLOTS`, the oldest first. A slot without a sample has no figures.
    slots: VecDeque<ResourceUse>,
    /// How much of the last slot had passed at the last sample, in milliseconds.
    passed: i64,
}

impl LastHour {
    /// Adding the same sample again changes nothing.
    pub(crate) fn add(&mut self, sample: &ResourceUse) {
        let elapsed = match self.slots.back().map(|last| sample.at.saturating_sub(last.at)) {
            None => SLOT,
            Some(elapsed @ 0..HOUR) => elapsed,
            // The clock was set. A smaller step forward cannot be told from a time without samples, and leaves a gap.
            Some(_) => 0,
        };
        self.advance(elapsed);
        if let Some(slot) = self.slots.back_mut() {
            *slot = worst(slot, sample);
        }
    }

    /// All `SLOTS` slots up to `now`, in milliseconds since 1970; the oldest first.
    pub(crate) fn until(&self, now: i64) -> Vec<ResourceUse> {
        let mut hour = self.clone();
        let silence = self.slots.back().map_or(0, |last| now.saturating_sub(last.at));
        // A slot that still waits for its first sample is no gap.
        if silence >= SLOT {
            hour.advance(silence.min(HOUR));
        }
        let mut slots = vec![ResourceUse::default(); SLOTS - hour.slots.len()];
        slots.extend(hour.slots);
        slots
    }

    fn advance(&mut self, elapsed: i64) {
        self.passed += elapsed;
        while self.passed >= SLOT {
            self.passed -= SLOT;
            if self.slots.len() == SLOTS {
                self.slots.pop_front();
            }
            self.slots.push_back(ResourceUse::default());
        }
    }
}

fn worst(slot: &ResourceUse, sample: &ResourceUse) -> ResourceUse {
    ResourceUse {
        at: sample.at,
        network_in: slot.network_in.max(sample.network_in),
        network_out: slot.network_out.max(sample.network_out),
        disk_read: slot.disk_read.max(sample.disk_read),
        disk_written: slot.disk_written.max(sample.disk_written),
        disk_write_micros: slot.disk_write_micros.max(sample.disk_write_micros),
        disk_wait_percent: slot.disk_wait_percent.max(sample.disk_wait_percent),
        cpu_percent: slot.cpu_percent.max(sample.cpu_percent),
        heap_percent: slot.heap_percent.max(sample.heap_percent),
        paused_percent: slot.paused_percent.max(sample.paused_percent),
        disk_free_percent: slot.disk_free_percent.into_iter().chain(sample.disk_free_percent).min(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(samples: impl IntoIterator<Item = (i64, u8)>) -> LastHour {
        let mut hour = LastHour::default();
        for (at, value) in samples {
            let value = Some(value);
            hour.add(&ResourceUse { at, cpu_percent: value, disk_free_percent: value, ..ResourceUse::default() });
        }
        hour
    }

    /// From the first slot with a value on.
    fn cpu(hour: &LastHour, now: i64) -> Vec<Option<u8>> {
        hour.until(now).iter().map(|it| it.cpu_percent).skip_while(Option::is_none).collect()
    }

    #[test]
    fn a_slot_keeps_its_worst_values() {
        let hour = hour([(0, 5), (4000, 90), (8000, 2), (12_000, 5)]);
        assert_eq!(cpu(&hour, SLOT + 1), [Some(90)]);
        assert_eq!(hour.until(SLOT)[SLOTS - 1].disk_free_percent, Some(2));
    }

    #[test]
    fn a_time_without_samples_is_a_gap() {
        let hour = hour([(0, 1), (0, 1), (3 * SLOT, 2)]);
        assert_eq!(cpu(&hour, 4 * SLOT), [Some(1), None, None, Some(2), None]);
        assert_eq!(cpu(&hour, i64::MAX), []);
    }

    #[test]
    fn a_jump_of_the_clock_loses_nothing() {
        for after in [i64::MIN, -HOUR, 0, 2 * HOUR, i64::MAX - SLOT] {
            let hour = hour([(0, 1), (SLOT, 2), (after, 2), (after + SLOT, 3)]);
            assert_eq!(cpu(&hour, after + SLOT), [Some(1), Some(2), Some(3)], "{after}");
        }
    }

    #[test]
    fn a_day_needs_no_more_memory_than_an_hour() {
        let hour = hour((0..24 * HOUR).step_by(4000).map(|at| (at, (at / HOUR) as u8)));
        assert_eq!(cpu(&hour, 24 * HOUR), [Some(23); SLOTS]);
        assert!(hour.slots.capacity() * size_of::<ResourceUse>() <= 16 * 1024);
    }
}
