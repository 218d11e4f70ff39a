//! The settings of transactions. They apply from [`Level::SEVENTH`](crate::levels::Level::SEVENTH) on, so no
//! property sets them yet.

/// The settings of the coordinators of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionSettings {
    /// The partitions of `__transaction_state`.
    pub partitions: i32,
    /// The longest timeout that a producer may choose. An older transaction is hanging.
    pub max_timeout_ms: i32,
    /// A transactional id is forgotten after this time without a transaction.
    pub id_expiration_ms: i64,
    /// Above this number in the cluster, the ids that have been unused for longest are forgotten early.
    pub max_ids: usize,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self { partitions: 50, max_timeout_ms: 900_000, id_expiration_ms: 604_800_000, max_ids: 1_000_000 }
    }
}
