//! The definition of a row.

use std::fmt;

use super::clusters::Clusters;
use super::error::CompareError;
use super::figures::{Figures, format_value};
use super::system::System;

/// One row of the table: a workload and its targets.
#[derive(Debug)]
pub struct Row {
    /// The name on the command line and in files.
    pub name: &'static str,
    /// A description of the workload.
    pub title: &'static str,
    /// How it is measured, if the title does not say so.
    pub method: &'static str,
    /// What it uses of Apache Kafka.
    pub kafka: KafkaPart,
    /// The figures in the table at the top of the page.
    pub summary: &'static [&'static str],
    /// The figure that the plot shows.
    pub plotted: &'static str,
    /// The targets for its figures. A run prints them for developers; the page does not show them.
    pub targets: &'static [Target],
    /// Measures the workload once.
    pub(super) measure: fn(&mut Clusters, System) -> Result<Figures, CompareError>,
}

/// What a row uses of Apache Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KafkaPart {
    /// Only Helix is measured.
    Nothing,
    /// Its broker is measured as well, if its jar files are given.
    Broker,
    /// Its client also makes the load, so the row is left out without its jar files.
    BrokerAndClient,
}

/// A target for one figure.
#[derive(Debug)]
pub struct Target {
    /// The figure.
    pub figure: &'static str,
    /// The divisor of the figure.
    pub basis: Basis,
    /// The bound of the quotient.
    pub bound: Bound,
}

/// The divisor of a figure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// Nothing.
    One,
    /// The same figure of Apache Kafka in the same round.
    Kafka,
    /// Another figure of Helix in the same round.
    Own(&'static str),
}

/// The bound of a quotient.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bound {
    /// This value or more.
    AtLeast(f64),
    /// This value or less.
    AtMost(f64),
}

impl Bound {
    /// Whether the value is within the bound.
    pub fn holds(self, value: f64) -> bool {
        match self {
            Self::AtLeast(least) => value >= least,
            Self::AtMost(most) => value <= most,
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtLeast(least) => write!(f, "at least {}", format_value(*least)),
            Self::AtMost(most) => write!(f, "at most {}", format_value(*most)),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { figure, basis, bound } = self;
        match basis {
            Basis::One => write!(f, "{figure} {bound}"),
            Basis::Kafka => write!(f, "{figure} / Apache Kafka's {bound}"),
            Basis::Own(other) => write!(f, "{figure} / {other} {bound}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_include_their_value() {
        assert!(Bound::AtLeast(2.0).holds(2.0) && !Bound::AtLeast(2.0).holds(1.9));
        assert!(Bound::AtMost(2.0).holds(2.0) && !Bound::AtMost(2.0).holds(2.1));
    }
}
