//! `consume --group`. It commits a record only after printing it, so a failure may repeat records but loses
//! none.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use super::reader::Reader;
use crate::client::cluster::Cluster;
use crate::client::groups::committed;
use crate::client::groups::membership::Membership;
use crate::client::records::offsets::Offsets;
use crate::commands::failure::Failure;
use crate::commands::output::warn;

/// How long the last commit may delay the end, and so may leaving.
pub(super) const FAREWELL_TIMEOUT: Duration = Duration::from_secs(3);
const REPEATED: &str = "the last offsets may not be committed, so the group may read some records again";

pub(super) async fn read(
    cluster: &mut Cluster,
    group: &str,
    topics: &[String],
    reader: Reader<'_>,
) -> Result<(), Failure> {
    let stop = stop_signal()?;
    let membership = Membership::new(group, topics);
    let mut member = Member { group, membership, reader, committed: None };
    let outcome = tokio::select! {
        biased;
        () = stop => Ok(()),
        outcome = member.read(cluster) => outcome,
    };
    let is_committed = matches!(timeout(FAREWELL_TIMEOUT, member.commit(cluster)).await, Ok(Ok(true)));
    let _left = timeout(FAREWELL_TIMEOUT, member.membership.leave(cluster)).await;
    outcome.and(if is_committed { Ok(()) } else { Err(Failure::new(REPEATED)) })
}

pub(super) fn stop_signal() -> Result<impl Future<Output = ()>, Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::new(format!("can't handle signals: {error}")));
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    Ok(async move {
        select(pin!(interrupt.recv()), pin!(terminate.recv())).await;
    })
}

struct Member<'a> {
    group: &'a str,
    membership: Membership,
    reader: Reader<'a>,
    /// The offsets of the group; `None` while the member has no partitions.
    committed: Option<Offsets>,
}

impl Member<'_> {
    async fn read(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        loop {
            self.committed = None;
            let partitions = self.membership.join(cluster).await?;
            if partitions.is_empty() {
                warn(&format!("other members of group {} have all partitions", self.group));
            }
            let committed = committed::read(cluster, self.group).await?;
            self.reader.start(cluster, &partitions, &committed).await?;
            self.committed = Some(committed);
            loop {
                let is_committed = self.commit(cluster).await?;
                if self.reader.is_finished() {
                    return Ok(());
                }
                if !is_committed || !self.membership.keep_alive(cluster).await? {
                    break;
                }
                self.reader.print_more(cluster).await?;
            }
        }
    }

    /// Commits what has changed. Returns false if the member has lost its partitions.
    async fn commit(&mut self, cluster: &mut Cluster) -> Result<bool, Failure> {
        let Some(committed) = &mut self.committed else { return Ok(true) };
        let mut changed = self.reader.printed().clone();
        changed.retain(|partition, offset| committed.get(partition) != Some(offset));
        if !changed.is_empty() && !self.membership.commit(cluster, &changed).await? {
            return Ok(false);
        }
        committed.extend(changed);
        Ok(true)
    }
}
