//! Alarms about transactions that hold up consumers, as far as the user may see them.

use helix_api::monitor::{Affected, open_transactions};
use helix_platform::ops::reports::transactions::{
    BlockingTransaction, abort_by_id, abort_in_partition, shell_word,
};
use helix_platform::security::acl::{Operation, ResourceKind};

use super::alarms::{Alarm, Level};
use crate::login::viewer::Viewer;
use crate::words::age;

/// The most transactions on a page.
const MAX_ALARMS: usize = 5;
const LIST_COMMAND: &str = "helix-server transactions list";

/// An alarm for each of the oldest transactions in these topics.
pub(crate) async fn alarms(viewer: &Viewer, is_wanted: impl Fn(&str) -> bool) -> Vec<Alarm> {
    let coordinators = &viewer.services.transactions;
    let (mut oldest, mut places) = (Vec::<BlockingTransaction>::new(), Vec::<Affected>::new());
    for one in open_transactions::blocking(coordinators.broker()).await {
        if !is_wanted(&one.topic) || !viewer.sees(Operation::Describe, ResourceKind::Topic, &one.topic) {
            continue;
        }
        let at = oldest.iter().position(|first| first.producer_id == one.producer_id).unwrap_or(oldest.len());
        if at == oldest.len() && at < MAX_ALARMS {
            oldest.push(one.clone());
            places.push(Affected::default());
        }
        if let Some(places) = places.get_mut(at) {
            places.add(&one.topic, one.partition.unsigned_abs() as usize);
        }
    }
    open_transactions::add_ids(coordinators, &mut oldest).await;
    oldest.iter().zip(&places).map(|(one, places)| alarm(viewer, one, places)).collect()
}

fn alarm(viewer: &Viewer, one: &BlockingTransaction, places: &Affected) -> Alarm {
    let BlockingTransaction { topic, partition, start_offset, producer_id, .. } = one;
    // These are the rights of DescribeProducers and ListTransactions.
    let sees_producer = viewer.sees(Operation::Read, ResourceKind::Topic, topic);
    let id = one.transactional_id.as_deref();
    let id =
        id.filter(|id| sees_producer && viewer.sees(Operation::Describe, ResourceKind::TransactionalId, id));
    let name = match id {
        Some(id) => format!("Transaction {} of producer {producer_id}", shell_word(id)),
        None if sees_producer => format!("A transaction of producer {producer_id}"),
        None => "A transaction".to_owned(),
    };
    let (advice, command) = match id {
        _ if one.is_hanging => (
            "No timeout ends it any more. Start the nodes that are down. If it stays, look with `transactions list` \
             whether it was committed. If not, abort it:",
            abort_in_partition(topic, *partition, *start_offset),
        ),
        Some(id) => {
            ("Its timeout will end it. If its producer is stuck or gone, abort it now:", abort_by_id(id))
        }
        None => ("This command shows whose it is:", LIST_COMMAND.to_owned()),
    };
    Alarm {
        level: if one.is_hanging { Level::Error } else { Level::Warning },
        title: format!("{name} holds up consumers of {}", places.names()),
        advice: format!(
            "It has been open for {}. Consumers with read_committed wait at offset {start_offset} of \
             {topic}-{partition}. {advice}",
            age(one.age_ms)
        ),
        command: Some(command),
        links: Vec::new(),
    }
}
