//! The producer without transactions, which writes the inputs and the last record of each output.

use std::sync::Arc;
use std::time::Duration;

use rdkafka::error::KafkaResult;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};

use super::shared::Shared;
use super::topics::{self, END, OUTPUT_PARTITIONS, OUTPUTS};
use crate::cluster::DEADLINE;

/// About 100 inputs per second.
const BURST: usize = 10;
const BETWEEN_BURSTS: Duration = Duration::from_millis(100);

struct Deliveries(Arc<Shared>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    /// The input, if the record is one.
    type DeliveryOpaque = Box<Option<u32>>;

    fn delivery(&self, result: &DeliveryResult<'_>, input: Self::DeliveryOpaque) {
        if let (Ok(_), Some(input)) = (result, *input) {
            self.0.checker.lock().input_acknowledged(input);
        }
    }
}

pub(super) struct Feeder(BaseProducer<Deliveries>);

impl Feeder {
    pub(super) fn new(shared: &Arc<Shared>) -> KafkaResult<Self> {
        ClientConfig::new()
            .set("bootstrap.servers", &shared.bootstrap)
            .set("enable.idempotence", "true")
            .create_with_context(Deliveries(Arc::clone(shared)))
            .map(Self)
    }

    /// Writes inputs until it is told to stop.
    pub(super) fn write_inputs(&self) -> KafkaResult<()> {
        let shared = &self.0.context().0;
        while !shared.stop_inputs.is_requested() {
            for _ in 0..BURST {
                let input = shared.checker.lock().next_input();
                self.send(topics::place_of_input(input), &input.to_be_bytes(), Some(input))?;
            }
            self.0.poll(BETWEEN_BURSTS);
        }
        self.0.flush(DEADLINE)
    }

    /// A `read_committed` reader gets these records only when all transactions before them have ended.
    pub(super) fn end_outputs(&self) -> KafkaResult<()> {
        for topic in OUTPUTS {
            (0..OUTPUT_PARTITIONS as i32)
                .try_for_each(|partition| self.send((topic, partition), END, None))?;
        }
        self.0.flush(DEADLINE)
    }

    fn send(&self, (topic, partition): (&str, i32), bytes: &[u8], input: Option<u32>) -> KafkaResult<()> {
        let record = BaseRecord::with_opaque_to(topic, Box::new(input));
        self.0.send(record.partition(partition).key(bytes).payload(bytes)).map_err(|(error, _)| error)
    }
}
