//! The schema registry with changes that come at once.

use futures_util::future::join_all;
use serde_json::Value;

use super::{block_on, calm_cluster};
use crate::clients::call::Nodes;
use crate::clients::schemas::{ask, register_counting};

async fn register(nodes: &Nodes, subject: &str) -> Value {
    register_counting(nodes, subject, &mut 0).await
}

#[test]
fn changes_that_come_at_once_get_ids_of_their_own() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let subjects = Vec::from_iter((0..30).map(|number| format!("s{number}")));
        let stored = join_all(subjects.iter().map(|subject| register(&world.nodes, subject))).await;
        for machine in &mut world.machines {
            machine.kill_process();
            machine.start();
        }
        for stored in stored {
            assert_eq!(
                ask(&world.nodes, "GET", &format!("/schemas/ids/{}", stored["id"]), &Value::Null).await,
                stored
            );
        }
        assert_eq!(register(&world.nodes, "last").await["id"], 31);
    });
}
