//! The operations that a client may perform on a resource (KIP-430). Without an authorizer, these are all
//! operations that exist for it.

/// The value if the request does not ask for operations.
pub(crate) const NOT_REQUESTED: i32 = i32::MIN;

/// Read, write, create, delete, alter, describe, describe and alter configs.
const TOPIC: i32 = bits(&[3, 4, 5, 6, 7, 8, 10, 11]);
/// Create, alter, describe, cluster action, describe and alter configs, idempotent write.
const CLUSTER: i32 = bits(&[5, 7, 8, 9, 10, 11, 12]);
/// Read, delete, describe, describe and alter configs.
const GROUP: i32 = bits(&[3, 6, 8, 10, 11]);

/// Sets the bit with each operation's number.
const fn bits(operations: &[u8]) -> i32 {
    let mut out = 0;
    let mut at = 0;
    while at < operations.len() {
        out |= 1 << operations[at];
        at += 1;
    }
    out
}

const fn if_requested(requested: bool, operations: i32) -> i32 {
    if requested { operations } else { NOT_REQUESTED }
}

pub(crate) const fn on_topic(requested: bool) -> i32 {
    if_requested(requested, TOPIC)
}

pub(crate) const fn on_cluster(requested: bool) -> i32 {
    if_requested(requested, CLUSTER)
}

pub(crate) const fn on_group(requested: bool) -> i32 {
    if_requested(requested, GROUP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_operations_are_allowed() {
        // The values of Apache Kafka 4.1 without an authorizer.
        assert_eq!((on_topic(true), on_cluster(true), on_group(true)), (3576, 8096, 3400));
        assert_eq!((on_topic(false), on_cluster(false), on_group(false)), (i32::MIN, i32::MIN, i32::MIN));
    }
}
