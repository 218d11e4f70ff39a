//! The row that starts a node with a large amount of stored data.

use std::fs::File;
use std::time::Instant;

use super::clusters::Clusters;
use super::error::CompareError;
use super::figures::{FIRST_ACK_S, Figures};
use super::system::System;
use super::{page_cache, probe};
use crate::client::TopicSpec;
use crate::cluster::DEADLINE;
use crate::flood;

const PARTITIONS: u32 = 12;

pub(super) fn cold_start(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let mut cluster = clusters.separate_helix("cold-start", 1)?;
    let node = cluster.ids()[0];
    let topic = TopicSpec { replication_factor: Some(1), ..clusters.topic(PARTITIONS, &[]) };
    flood::fill(&cluster.bootstrap(), &topic, clusters.scale().stored_bytes, clusters.progress)?;
    cluster.stop(node)?;
    page_cache::drop_page_cache(cluster.data_directory(node), File::sync_data)?;
    let started = Instant::now();
    cluster.start_node(node)?;
    probe::write_to_all(&[cluster.kafka_address(node)], &topic.name, PARTITIONS, DEADLINE)?;
    Ok(Figures::default().with(FIRST_ACK_S, started.elapsed().as_secs_f64()))
}
