//! Decides at which offset a partition continues after a loss. Pure.

/// For a partition whose last pace says little, or has changed since.
const LEAST_MARGIN: i64 = 1_000_000;
/// The margin allows for this many times the last pace.
const PACE_FACTOR: i64 = 4;
/// No partition gets this far ahead of its copies. A group may commit any number.
pub const MAX_GAP: i64 = 1 << 40;

/// What the cluster knows of a partition that loses its newest records.
#[derive(Debug, Default)]
pub struct Known {
    /// The first offset that may be lost.
    pub from: i64,
    /// The ends of its copies and of earlier gaps, and the offsets of its groups.
    pub offsets: Vec<i64>,
    /// The end that its leaders have last noted in the metadata.
    pub noted_end: i64,
    /// What its last pace would have added; `None` if no replica has a record.
    pub expected: Option<i64>,
    /// How many of its offsets are known to lie in earlier gaps. They say nothing of its size.
    pub in_gaps: i64,
    /// The highest end among the other partitions of its topic.
    pub largest_sibling: i64,
}

impl Known {
    /// `least_margin` is the operator's.
    pub fn continues_at(&self, least_margin: i64) -> i64 {
        let plausible = self.offsets.iter().copied().filter(|it| it.saturating_sub(self.from) <= MAX_GAP);
        let highest = plausible.fold(self.from.max(self.noted_end), i64::max);
        // It may have got a quarter further than the metadata knows.
        let unnoted = if self.from < self.noted_end { self.noted_end / 2 } else { 0 };
        let margin = match self.expected {
            Some(count) => count.saturating_mul(PACE_FACTOR),
            None => (highest - self.in_gaps).max(self.largest_sibling.saturating_mul(2)),
        };
        highest + margin.max(unnoted).max(least_margin).clamp(LEAST_MARGIN, MAX_GAP)
    }
}

/// Whether the metadata should learn that a partition has got from `reached` to `end`. Without a copy, the gap
/// doubles what it knows, so a step of a quarter leaves time.
pub(crate) const fn is_news(end: i64, reached: i64) -> bool {
    end - reached > (reached + LEAST_MARGIN) / 4
}

/// The periods in which a [`Pace`] counts offsets.
pub const PERIODS_MS: [i64; 3] = [60_000, 3_600_000, 86_400_000];
/// A burst says little of a time that is longer by more than this factor.
const BURST_FACTOR: f64 = 60.0;
/// A copy may be restored twice, and nothing in it tells. So the margin grows by this times the root of its
/// age in seconds: by 1.2 million in an hour, and 6 million in a day.
const AGE_FACTOR: f64 = 20_000.0;

/// How fast a partition grew before a backup, a mirror or its tiered history ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// The offsets that each of the [`PERIODS_MS`] added before the copy's end.
    pub counts: [i64; 3],
    /// For how long its cluster is known to have run after that end.
    pub idle_ms: i64,
    /// The time since then.
    pub age_ms: i64,
}

impl Pace {
    /// The value of [`Known::expected`].
    pub fn expected(self) -> i64 {
        let (idle_ms, age_ms) = (self.idle_ms.max(0) as f64, self.age_ms.max(0) as f64);
        let missing_ms = idle_ms + age_ms + PERIODS_MS[0] as f64;
        let samples = self.counts.into_iter().zip(PERIODS_MS).zip([BURST_FACTOR, BURST_FACTOR, f64::MAX]);
        let counts = samples.map(|((count, period_ms), limit)| {
            count as f64 * (missing_ms / (period_ms as f64 + idle_ms)).min(limit)
        });
        let for_age = LEAST_MARGIN as f64 + AGE_FACTOR * (age_ms / 1000.0).sqrt();
        (counts.fold(0.0, f64::max) + for_age / PACE_FACTOR as f64) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_after_a_copy_follows_its_pace_and_its_age() {
        let margin = |counts, idle_ms, age_ms| {
            Known { expected: Some(Pace { counts, idle_ms, age_ms }.expected()), ..Known::default() }
                .continues_at(0)
        };
        assert_eq!(
            [0, 100_000, 3_600_000].map(|age_ms| margin([0; 3], 0, age_ms)),
            [1_000_000, 1_200_000, 2_200_000]
        );
        assert_eq!(margin([5_000_000; 3], 0, 0), 21_000_000, "a young topic");
        assert_eq!(margin(PERIODS_MS, 0, 3_600_000), 2_200_000 + 4 * 3_660_000, "a record each millisecond");
        assert!(margin([1_000_000; 3], 365 * PERIODS_MS[2], 0) < 5_100_000, "it had been idle for a year");
    }

    #[test]
    fn a_gap_exceeds_every_known_offset_by_a_margin() {
        let known = |offsets: &[i64], expected| Known {
            from: 50,
            offsets: offsets.to_vec(),
            expected,
            largest_sibling: 2_000_000,
            ..Known::default()
        };
        assert_eq!(known(&[7, 100], Some(10)).continues_at(0), 1_000_100);
        assert_eq!(known(&[100], Some(3_000_000)).continues_at(0), 12_000_100);
        assert_eq!(known(&[100], Some(10)).continues_at(5_000_000), 5_000_100);
        assert_eq!(known(&[i64::MAX], Some(i64::MAX)).continues_at(0), 50 + MAX_GAP);
        assert_eq!(known(&[], None).continues_at(0), 4_000_050, "only its siblings tell of its size");
        assert_eq!(known(&[9_000_000], None).continues_at(0), 18_000_000);
        assert_eq!(Known { in_gaps: 4_000_000, ..known(&[9_000_000], None) }.continues_at(0), 14_000_000);
        assert_eq!(Known { noted_end: 8_000_000, ..known(&[100], Some(10)) }.continues_at(0), 12_000_000);
    }
}
