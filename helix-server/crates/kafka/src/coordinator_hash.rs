//! Maps keys to partitions of an internal topic as Kafka does, because some tools compute the partition
//! themselves.

/// Java's `String.hashCode` without its sign, modulo the number of partitions.
pub fn partition_of(key: &str, partitions: usize) -> usize {
    let hash =
        key.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    (hash & i32::MAX) as usize % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::partition_of;

    #[test]
    fn keys_map_to_the_same_partitions_as_in_kafka() {
        // From `String.hashCode` of Java 17.
        assert_eq!(partition_of("group", 50), 47);
        assert_eq!(partition_of("", 50), 0);
        assert_eq!(partition_of("polygenelubricants", i32::MAX as usize), 0, "i32::MIN without its sign");
        assert_eq!(partition_of("ä", 1000), 228);
        assert_eq!(partition_of("\u{1f600}", 1 << 31), 1_772_899, "two UTF-16 units");
    }
}
