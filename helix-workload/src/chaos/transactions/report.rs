//! The result of the transactional load. Pure.

use serde::Serialize;

use super::checker::TransactionCounts;
use super::worker::WorkerReport;

/// A run means too little if a worker has committed less often than this, or less than so many times.
const MAX_SECONDS_PER_COMMIT: f64 = 10.0;
pub(super) const MIN_COMMITS: u64 = 10;

/// The result of the transactional load.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TransactionsReport {
    /// What became of inputs and transactions.
    #[serde(flatten)]
    pub counts: TransactionCounts,
    /// What each worker has done.
    pub workers: Vec<WorkerReport>,
    /// Whether in the end no coordinator, output or group had an open transaction.
    pub have_all_ended: bool,
}

impl TransactionsReport {
    /// The checks and their results, one per row.
    pub fn verdicts(&self) -> Vec<(&'static str, String)> {
        let TransactionCounts { inputs, committed, aborted, in_doubt, read, .. } = self.counts;
        let sum = |count: fn(&WorkerReport) -> u64| self.workers.iter().map(count).sum::<u64>();
        let done = format!(
            "{committed} committed, {aborted} aborted, {in_doubt} in doubt; {inputs} inputs, {read} copies read"
        );
        let mishaps = format!(
            "{} aborted, {} stalled, {} dropped, {} left to a zombie",
            sum(|worker| worker.aborts),
            sum(|worker| worker.stalls),
            sum(|worker| worker.drops),
            sum(|worker| worker.zombies),
        );
        let mut rows = vec![("transactions", done), ("transactions: on purpose", mishaps)];
        rows.extend(self.counts.checks().map(|(name, count)| (name, count.to_string())));
        rows.push(("transactions: all have ended", if self.have_all_ended { "yes" } else { "NO" }.into()));
        rows
    }

    pub(super) fn violations(&self, seconds: f64) -> Vec<String> {
        let least = MIN_COMMITS.max((seconds / MAX_SECONDS_PER_COMMIT) as u64);
        let mut violations = self.counts.violations();
        if self.counts.inputs == 0 {
            violations.push("no input of the transactions was acknowledged".into());
        }
        for WorkerReport { id, commits, last_error, .. } in &self.workers {
            if *commits < least {
                let error = last_error.as_deref().unwrap_or("none, so try a longer run");
                violations.push(format!(
                    "{id} committed {commits} transactions, and the checks need {least}; its last error: {error}"
                ));
            }
        }
        violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fails_if_any_worker_has_committed_too_little() {
        let worker = |id: &str, commits| WorkerReport { id: id.into(), commits, ..WorkerReport::default() };
        let mut report = TransactionsReport {
            workers: vec![worker("busy", 5000), worker("idle", 20)],
            ..Default::default()
        };
        assert_eq!(report.violations(60.0), ["no input of the transactions was acknowledged"]);
        report.counts.inputs = 1000;
        assert_eq!(report.violations(60.0), [""; 0]);
        let violations = report.violations(600.0);
        assert!(matches!(&violations[..], [one] if one.starts_with("idle committed 20")), "{violations:?}");
    }
}
