//! Reads a produce request without keeping its records, when the broker has no memory for the request itself.
//! Returns the partitions, so that each can be refused, and the producers' sequence numbers.

use std::io;

use helix_kafka::batch::BATCH_HEADER_BYTES;
use helix_kafka::varint;
use helix_kafka::wire::reader::FrameReader;
use helix_replication::partition::producers::SentBatch;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use tokio::io::AsyncRead;
use uuid::Uuid;

/// First version of Produce with compact lengths.
const FLEXIBLE_VERSION: i16 = 9;
/// First version of Produce that names topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// A refused request with more partitions than this closes the connection, because the list itself takes
/// memory.
const MAX_PARTITIONS: usize = 10_000;
/// The memory of a topic, a partition or an invalid record in a response that waits for its turn.
pub(super) const ITEM_BYTES: usize = 96;
/// The limit for all topics and partitions of a request, with the names.
pub(super) const MAX_OUTLINE_BYTES: usize = 4 << 20;

/// The topics and partitions of a request.
pub type ProduceOutline = Vec<(TopicName, Uuid, Vec<OutlinePartition>)>;

/// A partition, and the batch that an idempotent producer sent to it.
pub type OutlinePartition = (i32, Option<SentBatch>);

/// The rest of a frame, read field by field.
struct Fields<'a, R> {
    reader: &'a mut FrameReader<R>,
    left: usize,
    flexible: bool,
}

/// Reads the `body_bytes` of a produce request of the given version.
///
/// # Errors
/// If the socket fails or the bytes are not a produce request.
pub async fn read<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    body_bytes: usize,
    version: i16,
) -> io::Result<ProduceOutline> {
    let mut fields = Fields { reader, left: body_bytes, flexible: version >= FLEXIBLE_VERSION };
    let transactional_id = fields.short_length().await?;
    fields.skip(transactional_id).await?;
    fields.skip(2 + 4).await?; // acks, timeout_ms
    let topic_count = fields.array_length().await?;
    let mut topics = Vec::new();
    let (mut partition_count, mut topics_bytes) = (0, 0);
    for _ in 0..topic_count {
        let (name, topic_id) = if version >= TOPIC_ID_VERSION {
            (TopicName::default(), Uuid::from_bytes(fields.fixed().await?))
        } else {
            let length = fields.short_length().await?;
            (TopicName(fields.text(length).await?), Uuid::nil())
        };
        topics_bytes += ITEM_BYTES + name.len();
        if topics_bytes > MAX_OUTLINE_BYTES {
            return Err(malformed());
        }
        let mut partitions = Vec::new();
        for _ in 0..fields.array_length().await? {
            partition_count += 1;
            if partition_count > MAX_PARTITIONS {
                return Err(malformed());
            }
            let index = i32::from_be_bytes(fields.fixed().await?);
            partitions.push((index, fields.records().await?));
            fields.tags().await?;
        }
        fields.tags().await?;
        topics.push((name, topic_id, partitions));
    }
    fields.tags().await?;
    if fields.left == 0 { Ok(topics) } else { Err(malformed()) }
}

impl<R: AsyncRead + Unpin> Fields<'_, R> {
    fn spend(&mut self, bytes: usize) -> io::Result<()> {
        self.left = self.left.checked_sub(bytes).ok_or_else(malformed)?;
        Ok(())
    }

    async fn fixed<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        self.spend(N)?;
        self.reader.fill_frame(N).await?;
        let mut out = [0; N];
        out.copy_from_slice(&self.reader.buffered()[..N]);
        self.reader.consume(N);
        Ok(out)
    }

    async fn skip(&mut self, bytes: usize) -> io::Result<()> {
        self.spend(bytes)?;
        self.reader.discard(bytes).await
    }

    /// Skips a batch of records. Returns its producer and sequence, if it has them.
    async fn records(&mut self) -> io::Result<Option<SentBatch>> {
        let bytes = self.long_length().await?;
        let Some(records_bytes) = bytes.checked_sub(BATCH_HEADER_BYTES) else {
            self.skip(bytes).await?;
            return Ok(None);
        };
        let header: [u8; BATCH_HEADER_BYTES] = self.fixed().await?;
        self.skip(records_bytes).await?;
        Ok(SentBatch::in_bytes(&header))
    }

    async fn text(&mut self, bytes: usize) -> io::Result<StrBytes> {
        // This is a topic name, which cannot be longer.
        if bytes > i16::MAX as usize {
            return Err(malformed());
        }
        self.spend(bytes)?;
        self.reader.fill_frame(bytes).await?;
        let text = String::from_utf8_lossy(&self.reader.buffered()[..bytes]).into_owned();
        self.reader.consume(bytes);
        Ok(StrBytes::from_string(text))
    }

    /// The length of a string; null counts as empty.
    async fn short_length(&mut self) -> io::Result<usize> {
        if self.flexible {
            return self.compact_length().await;
        }
        Ok(usize::try_from(i16::from_be_bytes(self.fixed().await?)).unwrap_or(0))
    }

    /// The length of records; null counts as empty.
    async fn long_length(&mut self) -> io::Result<usize> {
        if self.flexible {
            return self.compact_length().await;
        }
        Ok(usize::try_from(i32::from_be_bytes(self.fixed().await?)).unwrap_or(0))
    }

    async fn array_length(&mut self) -> io::Result<usize> {
        // Every element takes at least one byte, so the rest of the frame bounds the count.
        let count = self.long_length().await?;
        if count <= self.left { Ok(count) } else { Err(malformed()) }
    }

    async fn compact_length(&mut self) -> io::Result<usize> {
        Ok((self.varint().await? as usize).saturating_sub(1))
    }

    async fn varint(&mut self) -> io::Result<u32> {
        let mut bytes = [0; varint::MAX_BYTES_32];
        for byte in &mut bytes {
            [*byte] = self.fixed().await?;
            if varint::is_last(*byte) {
                break;
            }
        }
        varint::take_u32(&mut &bytes[..]).ok_or_else(malformed)
    }

    async fn tags(&mut self) -> io::Result<()> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.varint().await? {
            self.varint().await?;
            let size = self.varint().await? as usize;
            self.skip(size).await?;
        }
        Ok(())
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a produce request is malformed")
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use helix_kafka::batch::testing::BatchBuilder;
    use kafka_protocol::messages::ProduceRequest;
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::protocol::Encodable;

    use super::*;

    fn request(version: i16) -> ProduceRequest {
        let partition = |index: i32, bytes: usize| {
            let mut records = BatchBuilder::new().producer(9, 2, 40).build().to_vec();
            records.resize(bytes, 7);
            PartitionProduceData::default().with_index(index).with_records(Some(records.into()))
        };
        let topic = |name: &'static str, id: u128| {
            let topic =
                TopicProduceData::default().with_partition_data(vec![partition(0, 3), partition(5, 200_000)]);
            if version >= TOPIC_ID_VERSION {
                topic.with_topic_id(Uuid::from_u128(id))
            } else {
                topic.with_name(TopicName(StrBytes::from_static_str(name)))
            }
        };
        ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(9)
            .with_topic_data(vec![topic("a", 1), topic("b", 2)])
    }

    #[tokio::test]
    async fn every_version_returns_its_partitions_and_leaves_the_next_request_unread() {
        for version in 3..=13 {
            let mut bytes = BytesMut::new();
            request(version).encode(&mut bytes, version).unwrap();
            let length = bytes.len();
            bytes.extend_from_slice(b"next");
            let mut reader = FrameReader::new(&bytes[..]);
            let outline = read(&mut reader, length, version).await.unwrap();
            let partitions: Vec<_> = outline.iter().map(|(_, _, p)| p.clone()).collect();
            let sent = SentBatch { producer_id: 9, epoch: 2, first_sequence: 40 };
            assert_eq!(partitions, vec![vec![(0, None), (5, Some(sent))]; 2]);
            assert_eq!(outline[1].1, if version >= 13 { Uuid::from_u128(2) } else { Uuid::nil() });
            assert_eq!(&*outline[0].0.0, if version >= 13 { "" } else { "a" });
            reader.fill(4).await.unwrap();
            assert_eq!(reader.buffered(), b"next");
        }
    }

    #[tokio::test]
    async fn a_forged_count_is_an_error() {
        let mut bytes = vec![0xff, 0xff, 0, 1, 0, 0, 0, 9];
        bytes.extend_from_slice(&i32::MAX.to_be_bytes());
        let mut reader = FrameReader::new(&bytes[..]);
        let error = read(&mut reader, bytes.len(), 3).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }

    #[tokio::test]
    async fn topics_without_partitions_count_too() {
        for (topics, fits) in [(10_000_i32, true), (50_000, false)] {
            let body = [&[0; 8][..], &topics.to_be_bytes(), &[0; 6].repeat(topics as usize)].concat();
            assert_eq!(read(&mut FrameReader::new(&body[..]), body.len(), 7).await.is_ok(), fits);
        }
    }
}
