//! Transactions without a client library. A producer needs only a little memory, so thousands fit into one
//! process, and tests see the brokers' own errors. Works with any broker that speaks Kafka's protocol.
//!
//! * [`Brokers`] has a client's connections, finds leaders and coordinators, and retries;
//! * [`Producer`] writes records and offsets in transactions, with either [`Protocol`];
//! * [`CommittedReader`] reads partitions as a consumer with `read_committed` does.
//!
//! ```no_run
//! # use helix_workload::transactions::{Brokers, Producer, Protocol, TransactionError};
//! # async fn example() -> Result<(), TransactionError> {
//! let mut brokers = Brokers::new("127.0.0.1:9092");
//! let timeout = std::time::Duration::from_secs(60);
//! let mut producer = Producer::init(&mut brokers, "billing", Protocol::V2, timeout).await?;
//! producer.send(&mut brokers, "invoices", &[(0, "first".into()), (1, "second".into())]).await?;
//! producer.send_offsets(&mut brokers, "billing", "orders", &[(0, 17)]).await?;
//! producer.commit(&mut brokers).await
//! # }
//! ```

mod brokers;
mod error;
pub(crate) mod many_ids;
mod producer;
mod reader;

pub use brokers::{Brokers, Coordinator};
pub use error::{RequestError, TransactionError};
pub use producer::{Producer, Protocol};
pub use reader::{CommittedReader, CommittedRecord};
