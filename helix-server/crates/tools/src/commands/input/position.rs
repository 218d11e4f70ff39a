//! Positions in a partition, as users write them.

use std::str::FromStr;

use helix_platform::ops::reports::losses::before_end;
use helix_platform::ordered::CollectOrdered;

use super::time::{self, FORMATS};
use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::losses::Losses;
use crate::client::records::offsets::{EARLIEST, Isolation, LATEST, Offsets};
use crate::client::topics::TopicPartition;

/// A position in every partition of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    /// The first record.
    Beginning,
    /// After the last record.
    End,
    /// This offset.
    Offset(i64),
    /// So many records before the end.
    BeforeEnd(i64),
    /// The first record of this time or later, in milliseconds since 1970.
    Time(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text {
            "beginning" | "earliest" => Self::Beginning,
            "end" | "latest" => Self::End,
            _ => match text.parse::<i64>() {
                Ok(offset @ 0..) => Self::Offset(offset),
                Ok(before) => Self::BeforeEnd(before.saturating_neg()),
                Err(_) => Self::Time(time::parse(text, time::now_ms()).ok_or_else(|| {
                    let advice = format!(
                        "write beginning or earliest, end or latest, an offset, -N for the last N records, or a time: {FORMATS}"
                    );
                    time::refusal(text, &advice)
                })?),
            },
        })
    }
}

impl Position {
    /// The offset in each of the partitions, of which `first` and `next` are the limits.
    pub(crate) async fn offsets(
        self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
        first: &Offsets,
        next: &Offsets,
    ) -> Result<Offsets, ClientError> {
        let at_time = match self {
            // Negative times have other meanings in the request.
            Self::Time(time_ms) => cluster.offsets_at(partitions, time_ms.max(0)).await?,
            _ => Offsets::new(),
        };
        let losses = if matches!(self, Self::BeforeEnd(_)) {
            cluster.losses(partitions).await?
        } else {
            Losses::default()
        };
        let limit =
            |limits: &Offsets, partition: &TopicPartition| limits.get(partition).copied().unwrap_or_default();
        let offset = |partition: &TopicPartition| {
            let (first, next) = (limit(first, partition), limit(next, partition));
            match self {
                Self::Beginning => first,
                Self::End => next,
                Self::Offset(offset) => offset,
                Self::BeforeEnd(records) => before_end(losses.of(partition), next, records).max(first),
                // If all records are older, new ones are wanted.
                Self::Time(_) => at_time.get(partition).copied().unwrap_or(next),
            }
        };
        Ok(partitions.iter().map(|partition| (partition.clone(), offset(partition))).collect_map())
    }
}

/// The first offset of each partition, and the one after its last.
pub(crate) async fn limits(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
) -> Result<(Offsets, Offsets), ClientError> {
    let first = cluster.offsets_at(partitions, EARLIEST).await?;
    Ok((first, cluster.offsets_at(partitions, LATEST).await?))
}

/// The same of the partitions whose leaders respond promptly, and why others are missing.
pub(crate) async fn limits_now(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
) -> (Offsets, Offsets, Vec<ClientError>) {
    let (first, mut errors) = cluster.offsets_now(partitions, EARLIEST, Isolation::Uncommitted).await;
    let answered: Vec<TopicPartition> = first.keys().cloned().collect();
    let (next, more) = cluster.offsets_now(&answered, LATEST, Isolation::Uncommitted).await;
    errors.extend(more);
    (first, next, errors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_read() {
        assert_eq!("earliest".parse(), Ok(Position::Beginning));
        assert_eq!("end".parse(), Ok(Position::End));
        assert_eq!("17".parse(), Ok(Position::Offset(17)));
        assert_eq!("-5".parse(), Ok(Position::BeforeEnd(5)));
        assert_eq!("2026-03-01T12:00:00Z".parse(), Ok(Position::Time(1_772_366_400_000)));
        assert!("begining".parse::<Position>().is_err());
    }
}
