//! `consume --share-group`. It accepts a record only after printing it.

use std::time::Duration;

use futures_util::FutureExt;
use helix_kafka::batch::codec::committed_batches;
use helix_kafka::batch::{Allowance, BatchError, Effort};
use tokio::time::timeout;

use super::in_group::{FAREWELL_TIMEOUT, stop_signal};
use super::printer::Printer;
use crate::client::cluster::Cluster;
use crate::client::groups::share_consumer::{Delivery, ShareConsumer};
use crate::client::groups::share_offsets;
use crate::commands::failure::Failure;
use crate::commands::groups::lag_in;
use crate::commands::output::warn;

const MAX_RECORDS: u64 = 500;
/// A queue has no end: other members may release records at any time.
const IDLE_LIMIT: Duration = Duration::from_secs(2);
const AT_THE_END: &str = "a new share group begins at the end; for older records, run `groups reset-offsets GROUP --topic TOPIC --to earliest --execute`";

pub(super) struct Member<'a> {
    pub(super) consumer: ShareConsumer,
    pub(super) printer: Printer<'a>,
    /// How many more records may be printed.
    pub(super) left: u64,
    pub(super) follows: bool,
}

impl Member<'_> {
    pub(super) async fn run(
        mut self,
        cluster: &mut Cluster,
        group: &str,
        topics: &[String],
    ) -> Result<(), Failure> {
        let (is_new, wanted) = (share_offsets::read(cluster, group).await?.is_empty(), self.left);
        let outcome = self.read(cluster).await;
        let _left = timeout(FAREWELL_TIMEOUT, self.consumer.leave(cluster)).await;
        let is_idle = outcome.is_ok() && !self.follows && self.left > 0;
        if is_idle && let Ok(lag @ 1..) = lag_in(cluster, group, topics).await {
            warn(&format!(
                "the group still has a lag of {lag}: those records are with other members, or not available yet; --follow waits for them"
            ));
        } else if outcome.is_ok() && is_new && self.left == wanted {
            warn(AT_THE_END);
        }
        outcome
    }

    async fn read(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        let stop = stop_signal()?.shared();
        while self.left > 0
            && (self.follows || self.consumer.idle_time() < IDLE_LIMIT)
            && stop.clone().now_or_never().is_none()
        {
            // Records that it drops now would count as failed deliveries.
            let overdue = stop.clone().then(|()| tokio::time::sleep(FAREWELL_TIMEOUT));
            tokio::select! {
                biased;
                printed = self.print_more(cluster) => printed?,
                () = overdue => return Err(Failure::new("stopped while the cluster did not respond: the group may get some records again")),
            }
        }
        Ok(())
    }

    async fn print_more(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        let deliveries = self.consumer.poll(cluster, self.left.min(MAX_RECORDS) as i32).await?;
        for delivery in &deliveries {
            self.print(delivery).await?;
        }
        self.printer.flush()?;
        if let Err(error) = self.consumer.accept(cluster, &deliveries).await {
            let text = format!("the group may get some printed records again: {error}");
            if !self.follows || self.left == 0 {
                return Err(Failure::new(text));
            }
            warn(&text);
        }
        Ok(())
    }

    async fn print(
        &mut self,
        Delivery { partition, batches, acquired, .. }: &Delivery,
    ) -> Result<(), Failure> {
        let ((topic, number), allowance) = (partition, Allowance::new(Effort::Command));
        let failed = |error: BatchError| {
            Failure::new(format!("partition {number} of {topic} from offset {}: {error}", acquired[0].start))
        };
        for batch in committed_batches(batches.clone(), Vec::new()) {
            let Some(batch) = Some(batch.map_err(failed)?).filter(|it| it.has_records()) else { continue };
            let mut records = batch.records(&allowance).map_err(failed)?;
            while let Some(record) = records.next().map_err(failed)? {
                if acquired.iter().any(|it| it.contains(&record.offset)) {
                    self.printer.print(partition, record).await?;
                    self.left = self.left.saturating_sub(1);
                }
            }
        }
        Ok(())
    }
}
