//! Collects the figures that the metrics and the console show, from this node and from the others.

mod affected;

pub(crate) mod bug_report;
pub(crate) mod open_transactions;
pub(crate) mod recorder;
pub(crate) mod reports;
pub(crate) mod survey;

pub(crate) use affected::Affected;
