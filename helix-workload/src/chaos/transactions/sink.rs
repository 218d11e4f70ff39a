//! The transactional producers to which workers write their copies.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use rdkafka::ClientConfig;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer};
use tokio::runtime::Runtime;

use super::shared::{Failure, STEP_TIMEOUT, TRANSACTION_TIMEOUT};
use super::source::Batch;
use super::topics::{INPUTS, InputCopy, OUTPUTS};
use crate::transactions::{Brokers, Producer, Protocol};

/// Shorter than most faults, so that requests are repeated while a node is paused or cut off.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) trait Sink: Send {
    fn begin(&mut self) -> Result<(), Failure>;
    /// Writes to every output, and waits for the responses.
    fn write(&mut self, copies: &[InputCopy]) -> Result<(), Failure>;
    fn send_offsets(&mut self, batch: &Batch) -> Result<(), Failure>;
    fn commit(&mut self) -> Result<(), Failure>;
    fn abort(&mut self) -> Result<(), Failure>;
}

/// librdkafka's producer, whose transactions all have the same epoch.
pub(super) struct Librdkafka(Arc<ThreadedProducer<DefaultProducerContext>>);

impl Librdkafka {
    /// Fences all earlier producers with this id.
    pub(super) fn start(bootstrap: &str, id: &str) -> KafkaResult<Self> {
        let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("transactional.id", id)
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT.as_millis().to_string())
            .create()?;
        producer.init_transactions(STEP_TIMEOUT)?;
        Ok(Self(Arc::new(producer)))
    }
}

/// Calls once more if the library says that this may help.
fn with_retry(call: impl Fn() -> KafkaResult<()>) -> Result<(), Failure> {
    match call() {
        Err(KafkaError::Transaction(error)) if error.is_retriable() => Ok(call()?),
        outcome => Ok(outcome?),
    }
}

impl Sink for Librdkafka {
    fn begin(&mut self) -> Result<(), Failure> {
        Ok(self.0.begin_transaction()?)
    }

    /// A record that fails makes the next step fail.
    fn write(&mut self, copies: &[InputCopy]) -> Result<(), Failure> {
        for (topic, copy) in OUTPUTS.iter().flat_map(|topic| copies.iter().map(move |copy| (topic, copy))) {
            let (key, value) = (copy.key(), copy.value());
            let record = BaseRecord::to(topic).partition(copy.partition()).key(&key).payload(&value);
            self.0.send(record).map_err(|(error, _)| error)?;
        }
        Ok(self.0.flush(STEP_TIMEOUT)?)
    }

    /// librdkafka 2.12 ignores the timeout while it looks for the group's coordinator, and may never return.
    /// The producer is then left behind with its thread.
    fn send_offsets(&mut self, batch: &Batch) -> Result<(), Failure> {
        let (producer, offsets) = (Arc::clone(&self.0), batch.offsets(INPUTS[0])?);
        let membership = batch.membership.clone().ok_or("the consumer has not joined its group")?;
        let (sender, outcome) = mpsc::channel();
        thread::spawn(move || {
            sender.send(with_retry(|| {
                producer.send_offsets_to_transaction(&offsets, &membership, STEP_TIMEOUT)
            }))
        });
        outcome.recv_timeout(STEP_TIMEOUT).map_err(|_| "send_offsets_to_transaction has not returned")?
    }

    fn commit(&mut self) -> Result<(), Failure> {
        with_retry(|| self.0.commit_transaction(STEP_TIMEOUT))
    }

    fn abort(&mut self) -> Result<(), Failure> {
        with_retry(|| self.0.abort_transaction(STEP_TIMEOUT))
    }
}

/// A producer that follows KIP-890, which librdkafka does not.
pub(super) struct Direct {
    producer: Producer,
    brokers: Brokers,
    runtime: Runtime,
}

impl Direct {
    /// Fences all earlier producers with this id.
    pub(super) fn start(bootstrap: &str, id: &str) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut brokers = Brokers::new(bootstrap).with_timeouts(RESPONSE_TIMEOUT, STEP_TIMEOUT);
        let producer =
            runtime.block_on(Producer::init(&mut brokers, id, Protocol::V2, TRANSACTION_TIMEOUT))?;
        Ok(Self { producer, brokers, runtime })
    }
}

impl Sink for Direct {
    /// The first write begins the transaction.
    fn begin(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn write(&mut self, copies: &[InputCopy]) -> Result<(), Failure> {
        let bytes = |number: [u8; 4]| Bytes::copy_from_slice(&number);
        let record = |copy: &InputCopy| (copy.partition(), Some(bytes(copy.key())), bytes(copy.value()));
        let records: Vec<(i32, Option<Bytes>, Bytes)> = copies.iter().map(record).collect();
        for topic in OUTPUTS {
            self.runtime.block_on(self.producer.send_keyed(&mut self.brokers, topic, &records))?;
        }
        Ok(())
    }

    fn send_offsets(&mut self, batch: &Batch) -> Result<(), Failure> {
        let offsets: Vec<(i32, i64)> = batch.next_offsets.clone().into_iter().collect();
        let sending = self.producer.send_offsets(&mut self.brokers, INPUTS[1], INPUTS[1], &offsets);
        Ok(self.runtime.block_on(sending)?)
    }

    fn commit(&mut self) -> Result<(), Failure> {
        Ok(self.runtime.block_on(self.producer.commit(&mut self.brokers))?)
    }

    fn abort(&mut self) -> Result<(), Failure> {
        Ok(self.runtime.block_on(self.producer.abort(&mut self.brokers))?)
    }
}
