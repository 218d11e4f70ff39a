//! Each node overwrites an object of its own again and again, so that a takeover sees that its cluster still
//! runs. Unlike a mark, that needs neither an active controller nor a working object deletion.

use std::time::Duration;

use helix_platform::ids::ClusterId;
use tokio::time::sleep;

use super::{Tier, marks};

pub const PULSES: &str = "pulses";
/// A listing of S3 has whole seconds.
const MIN_PAUSE: Duration = Duration::from_secs(2);

/// The names of all pulses from this address begin so.
pub fn prefix(cluster: ClusterId, address: u32) -> String {
    format!("{cluster}/{PULSES}/{address:08x}-")
}

/// Runs until it is dropped.
pub(super) async fn run(tier: &Tier) {
    let interval = Duration::from_millis(tier.config.get().remote_sweep_interval_ms);
    let pause = marks::pause_for(interval).max(MIN_PAUSE);
    loop {
        let own = tier.health().stores.own.clone();
        if own.token.is_none() {
            sleep(tier.round()).await;
            continue;
        }
        let name = format!("{}{}ms", prefix(tier.remote.cluster, own.address), pause.as_millis());
        // The probe reports an outage.
        let is_written = tier.remote.put(name, vec!["helix".into()]).await.is_ok();
        sleep(if is_written { pause } else { MIN_PAUSE }).await;
    }
}
