use std::fs::File;
use std::time::{Duration, UNIX_EPOCH};

use helix_platform::ops::reports::losses::Extent;
use helix_platform::store::Store;
use helix_platform::store::object::Builder;
use object_store::PutMode;

use super::catalog::{self, Catalog, RoundError};
use super::chain::{Chain, Part};
use super::manifest::{self, Manifest, Topic};
use super::replay::replay;

fn folder() -> (Store, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    (Store::open(&format!("file://{}", folder.path().display())).unwrap(), folder)
}

/// Adds an object with one offset of a partition.
async fn extend(store: &Store, chain: &mut Chain, partition: usize) -> String {
    chain.parts.resize_with(2, Part::default);
    let (name, mut object, end) = (chain.add(1, 7), Builder::default(), &mut chain.parts[partition].end);
    object.add(partition as u32, *end..*end + 1, vec![*end as u8]);
    *end += 1;
    store.put(&name, object.finish(&name), PutMode::Create).await.unwrap();
    name
}

#[tokio::test]
async fn a_lost_object_ends_only_the_partitions_that_need_it() {
    let ((store, _folder), mut chain, mut names) = (folder(), Chain::new(1, 1, 0), Vec::new());
    for partition in [0, 0, 0, 1] {
        names.push(extend(&store, &mut chain, partition).await);
    }
    store.put(&names[1], Vec::new(), PutMode::Overwrite).await.unwrap();
    for (start, expected) in [
        (0, Err(format!("partition 0 lacks the records from offset 1: {} is damaged", names[1]))),
        (2, Ok(())),
    ] {
        let mut read = Vec::new();
        chain.parts[0].start = start;
        let outcome = replay(&store, &chain, &[0, 0], async |pages| {
            read.extend(pages.iter().map(|it| (it.0, i64::from(it.1[0]))));
            Ok(())
        })
        .await;
        assert_eq!((outcome.map_err(|it| it.to_string()), read), (expected, vec![(0, start), (1, 0)]));
    }
}

#[tokio::test]
async fn only_expired_rounds_and_their_chains_go_and_a_paused_rival_ends() {
    let ((store, folder), mut manifest) = (folder(), Manifest { keep_ms: 1500, ..Manifest::default() });
    store.put("chains/1-foreign/file", Vec::new(), PutMode::Create).await.unwrap();
    for round in 1..=6 {
        // The chains begin in the rounds 1, 3, 5 and 6.
        if round % 2 == 1 || round == 6 {
            let mut chain = Chain::new(round, 0, 0);
            extend(&store, &mut chain, 0).await;
            manifest.topics.insert("a".to_owned(), Topic { chain, ..Topic::default() });
        }
        manifest.time_ms = 10 * round as i64;
        catalog::add(&store, &mut manifest).await.unwrap();
        File::open(folder.path().join(manifest::name(round)))
            .unwrap()
            .set_modified(UNIX_EPOCH + Duration::from_secs(round))
            .unwrap();
    }
    assert_eq!(Catalog::list(&store).await.unwrap().prune(&manifest).await, Ok(4));
    let left = store.list("chains", None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|(name, _)| &name[7..10])), ["1-f", "3-0", "5-0", "6-0"]);

    let mut rival = Manifest { round: 1, writer: 9, ..Manifest::default() };
    assert!(matches!(catalog::add(&store, &mut rival).await, Err(RoundError::Final(_))));
    assert!(Catalog::list(&store).await.unwrap().prune(&rival).await.is_err());
    // The response for round 6 was lost.
    (manifest.round, manifest.time_ms) = (5, 70);
    catalog::add(&store, &mut manifest).await.unwrap();
    store.put(&manifest::name(6), Vec::new(), PutMode::Overwrite).await.unwrap();
    let mut catalog = Catalog::list(&store).await.unwrap();
    for (time_ms, round) in [(39, None), (40, Some(4)), (50, Some(5)), (69, Some(5)), (99, Some(7))] {
        assert_eq!(catalog.at(time_ms).await.unwrap().map(|it| it.round), round);
    }
}

#[test]
fn a_manifest_is_read_with_its_later_frames_and_without_them() {
    let extents = [(uuid::Uuid::max(), vec![Extent { end: 7, losses: Vec::new() }])].into();
    let bytes = Manifest { settings: Some(Default::default()), extents, ..Manifest::default() }.encode();
    let read = |length| {
        let manifest = Manifest::decode(0, &bytes.slice(..length)).ok()?;
        Some((manifest.settings.is_some(), manifest.extents.values().flatten().map(|it| it.end).sum()))
    };
    let whole_frames = Vec::from_iter((0..=bytes.len()).filter_map(read));
    assert_eq!(whole_frames, [(false, 0), (true, 0), (true, 7)]);
}

#[test]
fn a_chain_is_replaced_when_it_is_heavy_and_old_and_its_successor_has_caught_up() {
    const HOUR_MS: i64 = 3_600_000;
    let chain = |id, saved_ms: Option<i64>| {
        let mut chain = Chain::new(1, id, 0);
        chain.parts = vec![Part { saved_ms, end: saved_ms.unwrap_or(0), ..Part::default() }];
        chain.add(1, 0);
        chain
    };
    let mut topic = Topic { chain: chain(1, Some(5)), ..Topic::default() };
    assert!(!topic.needs_new_chain(Some(1), HOUR_MS));
    (0..20).for_each(|_| drop(topic.chain.add(1, 0)));
    let cases = [(Some(21), HOUR_MS), (Some(21), HOUR_MS - 1), (Some(1 << 20), HOUR_MS), (None, HOUR_MS)];
    assert_eq!(
        cases.map(|(bytes, now_ms)| topic.needs_new_chain(bytes, now_ms)),
        [true, false, false, false]
    );
    for (saved_ms, objects) in [(None, 21), (Some(4), 21), (Some(5), 1)] {
        topic.successor = Some(chain(2, saved_ms));
        topic.replace_chain();
        assert_eq!(topic.chain.objects().count(), objects);
    }
    let before = topic.chain.clone();
    let failed = topic.chain.add(1, 8);
    topic.chain.return_to(before);
    assert_ne!(topic.chain.add(1, 9), failed);
    assert_eq!(topic.chain.orphans, [failed]);
}
