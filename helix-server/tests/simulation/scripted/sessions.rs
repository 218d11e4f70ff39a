//! The sessions of the console's single sign-on.

use helix_console::SimulatedSessions;

use super::*;

#[test]
fn a_node_that_is_cut_off_accepts_no_session_after_its_logout() {
    const KEY: [u8; 32] = [7; 32];
    // Only a node that doesn't lead the metadata can be cut off without delaying the logout.
    for lonely in 0..3 {
        block_on(async {
            let world = calm_cluster(0).await;
            let (nodes, view) = (world.nodes.services(), SimulatedSessions::default());
            let other = &nodes[(lonely + 1) % 3];
            SimulatedSessions::begin(other, KEY).await.expect("a calm cluster");
            assert_eq!(view.counts(&nodes[lonely], KEY).await, Some(true));
            for place in (0..3).filter(|place| *place != lonely) {
                world.network.cut(place, lonely);
                world.network.cut(lonely, place);
            }
            while SimulatedSessions::end(other, KEY).await.is_none() {}
            assert_eq!(view.counts(&nodes[lonely], KEY).await, None);
            world.network.heal();
            tokio::time::sleep(5 * SETTLED).await;
            assert_eq!(view.counts(&nodes[lonely], KEY).await, Some(false));
        });
    }
}
