//! Before a node stops, it hands over its leaderships, and leaves the ISR of partitions with two replicas.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};

use crate::node::parts::Parts;
use crate::node::start::engine::Engine;

const LIMIT: Duration = Duration::from_secs(5);
/// Leaving an ISR takes two synced entries. Supervisors usually kill a process after 30 s.
const LIMIT_PER_PAIR: Duration = Duration::from_millis(2);
const MAX_LIMIT: Duration = Duration::from_secs(20);
/// An announcement may be lost.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(parts: &Parts, engine: &Engine) {
    info!("handing over leadership");
    let image = parts.image.load_full();
    let enabled = image.topics().filter(|it| it.shrinks_isr()).flat_map(|it| &it.partitions);
    let pairs = enabled.filter(|it| image.expected_in_sync(it) <= 2).count() as u32;
    let announcing = async {
        loop {
            let until = Instant::now() + ANNOUNCE_INTERVAL;
            engine.leader_requests.announce_stop(engine.me.incarnation, until).await;
            sleep_until(until).await;
        }
    };
    tokio::select! {
        biased;
        () = announcing, if pairs > 0 => {}
        done = timeout(MAX_LIMIT.min(LIMIT + LIMIT_PER_PAIR * pairs), parts.shards.hand_over()) => {
            if done.is_err() {
                warn!("could not hand over all leadership in time; the other nodes will hold elections");
            }
        }
    }
}
