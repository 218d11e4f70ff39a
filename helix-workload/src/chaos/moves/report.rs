//! What has moved during a run. Pure.

use serde::Serialize;

/// What has moved during a run, and whom the kills have hit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MovesReport {
    /// Nodes that have joined.
    pub joined: u64,
    /// Nodes that were drained and have left.
    pub drained: u64,
    /// Nodes that have stayed, because their drain was cancelled.
    pub drains_cancelled: u64,
    /// Partitions that were told to move, without those that the cluster has moved by itself.
    pub reassignments: u64,
    /// Moves that were cancelled.
    pub cancellations: u64,
    /// Kills of a node that a partition was leaving, both just before and just after the kill.
    pub sources_killed: u64,
    /// The same for a node that a partition was moving to.
    pub targets_killed: u64,
    /// The same for the leader of the metadata.
    pub metadata_leaders_killed: u64,
    /// Whether in the end no node was joining or draining, and no partition was moving.
    pub is_at_rest: bool,
}

impl MovesReport {
    /// The checks and their results, one per row.
    pub fn verdicts(&self) -> Vec<(&'static str, String)> {
        let Self { joined, drained, drains_cancelled, reassignments, cancellations, .. } = self;
        let Self {
            sources_killed: sources, targets_killed: targets, metadata_leaders_killed: leaders, ..
        } = self;
        vec![
            (
                "moves: nodes",
                format!("{joined} joined, {drained} drained, {drains_cancelled} drains cancelled"),
            ),
            ("moves: partitions", format!("{reassignments} reassigned, {cancellations} moves cancelled")),
            (
                "moves: killed meanwhile",
                format!("{sources} sources, {targets} targets, {leaders} metadata leaders"),
            ),
            ("moves: all have ended", if self.is_at_rest { "yes" } else { "NO" }.into()),
        ]
    }
}
