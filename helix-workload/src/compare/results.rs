//! All measured figures, and their comparison with the targets.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::Serialize;

use super::figures::{Figures, format_value};
use super::row::{Basis, Row, Target};
use super::system::System;

/// One round of a row.
pub(super) type Round = BTreeMap<System, Figures>;

/// All rounds of a row.
#[derive(Debug, Clone, Serialize)]
pub struct RowResults {
    /// The row.
    #[serde(serialize_with = "name_of")]
    pub row: &'static Row,
    /// In the order in which they were measured.
    pub rounds: Vec<BTreeMap<System, Figures>>,
    /// Errors; if there are any, the figures are invalid.
    pub faults: Vec<String>,
}

fn name_of<S: serde::Serializer>(row: &&'static Row, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(row.name)
}

/// The results of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Results {
    /// Text about machine, date and build.
    pub about: Vec<String>,
    /// In the order in which they were measured.
    pub rows: Vec<RowResults>,
}

/// The median of several values, and their range.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    /// The median.
    pub median: f64,
    /// The smallest.
    pub least: f64,
    /// The largest.
    pub most: f64,
}

impl Spread {
    /// `None` if there are no values.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let (least, most) = (*values.first()?, *values.last()?);
        let median = f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2]);
        Some(Self { median, least, most })
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { median, least, most } = self;
        write!(f, "{}", format_value(*median))?;
        if least < most {
            write!(f, " ({} to {})", format_value(*least), format_value(*most))
        } else {
            Ok(())
        }
    }
}

impl RowResults {
    /// A figure of one system over all rounds.
    pub fn figure(&self, system: System, name: &str) -> Option<Spread> {
        Spread::of(self.rounds.iter().filter_map(|round| round.get(&system)?.get(name)))
    }

    /// The values to compare with a target.
    pub fn reached(&self, target: &Target) -> Option<Spread> {
        self.quotient(target.figure, target.basis)
    }

    /// A figure of Helix, divided by a figure of the same round.
    pub(super) fn quotient(&self, figure: &str, basis: Basis) -> Option<Spread> {
        Spread::of(self.rounds.iter().filter_map(|round| {
            let helix = round.get(&System::Helix)?;
            let basis = match basis {
                Basis::One => Some(1.0),
                Basis::Kafka => round.get(&System::Kafka)?.get(figure),
                Basis::Own(name) => helix.get(name),
            };
            Some(helix.get(figure)? / basis?)
        }))
    }
}

impl Results {
    pub(super) fn new(about: Vec<String>) -> Self {
        Self { about, rows: Vec::new() }
    }

    pub(super) fn add(&mut self, row: &'static Row, rounds: Vec<Round>, faults: Vec<String>) {
        self.rows.push(RowResults { row, rounds, faults });
    }

    /// The errors of all rows.
    pub fn faults(&self) -> Vec<String> {
        let of_row = |row: &RowResults| {
            row.faults.iter().map(|fault| format!("{}: {fault}", row.row.name)).collect::<Vec<_>>()
        };
        self.rows.iter().flat_map(of_row).collect()
    }

    /// Writes all results to a file as JSON.
    pub fn save(&self, path: &Path) -> std::io::Result<()> {
        std::fs::write(path, serde_json::to_vec_pretty(self)?)
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for results in &self.rows {
            writeln!(f, "{}", results.row.name)?;
            for target in results.row.targets {
                let reached = results.reached(target).map_or("not measured".into(), |reached| {
                    let verdict = match [reached.least, reached.median, reached.most]
                        .map(|it| target.bound.holds(it))
                    {
                        [true, true, true] => "met",
                        [_, true, _] => "met by the median, but NOT in every round",
                        _ => "NOT met",
                    };
                    format!("{reached}; {verdict}")
                });
                writeln!(f, "  {target}: {reached}")?;
            }
            for fault in &results.faults {
                writeln!(f, "  WRONG: {fault}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::Bound;
    use super::super::rows::ROWS;
    use super::*;

    fn round(helix: f64, floor: f64, kafka: Option<f64>) -> Round {
        let mut round = Round::new();
        round.insert(System::Helix, Figures::default().with("MB/s", helix).with("floor", floor));
        if let Some(kafka) = kafka {
            round.insert(System::Kafka, Figures::default().with("MB/s", kafka));
        }
        round
    }

    #[test]
    fn quotients_are_taken_within_a_round() {
        let rounds = vec![
            round(100.0, 200.0, Some(50.0)),
            round(300.0, 400.0, Some(100.0)),
            round(80.0, 80.0, Some(80.0)),
            round(70.0, 70.0, None),
        ];
        let row = RowResults { row: &ROWS[0], rounds, faults: Vec::new() };
        let reached = |basis| {
            let target = Target { figure: "MB/s", basis, bound: Bound::AtLeast(2.0) };
            row.reached(&target).unwrap()
        };
        assert_eq!(reached(Basis::Kafka), Spread { median: 2.0, least: 1.0, most: 3.0 });
        assert_eq!(reached(Basis::Own("floor")), Spread { median: 0.875, least: 0.5, most: 1.0 });
        assert_eq!(reached(Basis::One), Spread { median: 90.0, least: 70.0, most: 300.0 });
        assert_eq!(row.figure(System::Kafka, "MB/s").unwrap().median, 80.0);
        assert_eq!(row.figure(System::Kafka, "floor"), None);
    }

    #[test]
    fn a_target_is_met_only_if_every_round_meets_it() {
        for (kafka, verdict) in
            [([40.0, 50.0], "; met"), ([40.0, 68.0], "NOT in every round"), ([60.0, 68.0], "; NOT met")]
        {
            let rounds = kafka.map(|kafka| round(90.0, 90.0, Some(kafka))).into();
            let rows = vec![RowResults { row: &ROWS[0], rounds, faults: Vec::new() }];
            let text = Results { about: Vec::new(), rows }.to_string();
            assert!(text.lines().any(|line| line.contains("1.60") && line.ends_with(verdict)), "{text}");
        }
    }

    #[test]
    fn a_spread_shows_its_range_unless_all_values_are_equal() {
        assert_eq!(Spread::of([2.0, 1.0, 30.0]).unwrap().to_string(), "2.00 (1.00 to 30.0)");
        assert_eq!(Spread::of([123.4]).unwrap().to_string(), "123");
        assert_eq!(Spread::of([]), None);
    }
}
