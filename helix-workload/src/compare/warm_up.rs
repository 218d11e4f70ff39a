//! Decides when the JVM has compiled Apache Kafka's code for a load. Pure.

use std::fmt;

/// A smaller change between two parts of a warm-up is noise.
const FALLING: f64 = 0.97;
/// The cost falls in steps, so one flat part proves nothing.
const FLAT_PARTS: usize = 2;
/// A warm-up has at least this many.
pub(super) const PARTS: u32 = 4;

/// The CPU seconds per GB in each part of a warm-up.
#[derive(Debug, Default)]
pub(super) struct Costs(pub(super) Vec<f64>);

impl Costs {
    pub(super) fn have_settled(&self) -> bool {
        let (earlier, last) = self.0.split_at(self.0.len().saturating_sub(FLAT_PARTS));
        let is_falling = last.iter().any(|cost| earlier.iter().all(|earlier| *cost < earlier * FALLING));
        self.0.len() >= PARTS as usize && !is_falling
    }
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(|cost| format!("{cost:.1}"))).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warm_up_goes_on_after_one_flat_part() {
        let costs = [46.2, 37.9, 37.1, 31.0, 28.9, 21.8, 21.5, 17.1, 17.5, 16.9, 17.0];
        assert_eq!((0..costs.len()).find(|parts| Costs(costs[..*parts].to_vec()).have_settled()), Some(10));
        assert_eq!([3, 4].map(|parts| Costs(vec![9.0; parts]).have_settled()), [false, true]);
    }
}
