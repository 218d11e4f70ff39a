//! Nodes that start without the line of their retention.

use super::*;

/// Restarts all nodes together, so that each opens its partitions before it has current metadata.
async fn restart_with(world: &mut World, retention_ms: Option<i64>) {
    for machine in &mut world.machines {
        machine.lose_power();
        machine.set_retention_ms(retention_ms);
    }
    tokio::time::sleep(SETTLED).await;
    for machine in &mut world.machines {
        machine.power_up();
        machine.start();
    }
    tokio::time::sleep(15 * SETTLED).await;
}

/// Whether the first record of the partition is gone.
async fn has_expired(world: &World) -> bool {
    let ((_, node), request) = (leader(world).await, reader::request(&partition(), 0, 1));
    loop {
        if let Some(response) =
            node.ask::<FetchResponse>(ApiKey::Fetch, reader::FETCH_VERSION, &request).await
        {
            return response.responses[0].partitions[0].error_code == ResponseError::OffsetOutOfRange.code();
        }
    }
}

#[test]
fn a_retention_outlasts_its_line_and_power_failures() {
    const MONTH_MS: i64 = 30 * 86_400_000;
    block_on(async {
        let mut world = calm_cluster(0).await;
        restart_with(&mut world, Some(-1)).await;
        let batch = keyed::batch(vec![(None, Some("old".into()))], keyed::PAST_MS - MONTH_MS);
        for place in (0..3).cycle() {
            let node = world.nodes.connect(place).unwrap();
            if producer::write(&node, &partition(), batch.clone()).await == Some(0) {
                break;
            }
        }
        tokio::time::sleep(2 * SETTLED).await;
        for _ in 0..2 {
            restart_with(&mut world, None).await;
            assert!(!has_expired(&world).await);
        }
        restart_with(&mut world, Some(MONTH_MS)).await;
        assert!(has_expired(&world).await);
    });
}
