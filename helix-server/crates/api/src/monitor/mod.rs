//! Collects the figures that the metrics and the console show, from this node and from the others.

mod affected;

pub mod bug_report;
pub mod open_transactions;
pub mod recorder;
pub mod reports;
pub mod survey;

pub use self::affected::Affected;
