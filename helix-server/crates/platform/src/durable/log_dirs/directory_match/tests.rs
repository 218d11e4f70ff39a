use helix_raft::{GroupId, ReplicaId};

use super::*;
use crate::durable::founded::{FoundedCluster, FoundingMember};
use crate::durable::log_dirs::secondary::Owner;
use crate::ids::ClusterId;

const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);
const USUAL: Settings<'_> = Settings { node: NodeId(1), lost: &[], replaces_disk: false, has_peers: true };
const NOW: Settings<'_> = Settings { replaces_disk: true, ..USUAL };

fn label(id: u32, mark: u64) -> Label {
    Label {
        id: DirId(id),
        replica: ReplicaId(7),
        mark,
        may_have_next_mark: false,
        owner: None,
        is_accepted: false,
    }
}

fn own(id: u32, mark: u64) -> Found {
    Found::Secondary(label(id, mark))
}

/// The node had directory 1 at /1 and directory 2 at /2. Only the first has a replica. It has given up
/// directory 3.
fn known() -> Known {
    let secondary =
        [1, 2].map(|id| (DirId(id), Listed { path: format!("/{id}"), mark: 5, ..Listed::default() })).into();
    let members = vec![FoundingMember { node: NodeId(1), replica: ReplicaId(6) }];
    Known {
        replica: ReplicaId(7),
        founded: Some(FoundedCluster { cluster: CLUSTER, members }),
        directories: Directories {
            secondary,
            assigned: [(GroupId(1), DirId(1))].into(),
            ..Directories::default()
        },
        retired: vec![DirId(3)],
    }
}

fn outcome(found: &[Found], lost: &[u32]) -> String {
    let found = Vec::from_iter((1..).zip(found).map(|(at, it)| (format!("/{at}").into(), it.clone())));
    matched(Some(&known()), &found, Settings { lost, ..USUAL }).map_or_else(
        |refusal| refusal,
        |it| {
            let paths = Vec::from_iter(it.present.values().map(|it| &it.0));
            format!("{paths:?} +{} ?{} -{}", it.new.len(), it.offline.len(), it.retired.len())
        },
    )
}

#[test]
fn directories_are_matched_by_their_ids_and_marks() {
    let foreign = Found::Secondary(Label { replica: ReplicaId(8), ..label(2, 5) });
    let accepted = Found::Secondary(Label { is_accepted: true, ..label(1, 2) });
    for (found, lost, wanted) in [
        (&[own(2, 5), own(1, 6)][..], &[][..], r#"["/2", "/1"] +0 ?0 -0"#),
        (&[own(1, 5), own(2, 5), Found::Blank, own(9, 0)], &[], "+2 ?0 -0"),
        (&[Found::Blank, own(2, 5), Found::Blank], &[], r#"["/2"] +0 ?1 -0"#),
        (&[own(1, 5), Found::Blank], &[], "+0 ?1 -0"),
        (&[Found::Hung, own(2, 5)], &[], "+0 ?1 -0"),
        (&[own(1, 4), own(2, 5)], &[], r#"["/2"] +0 ?1 -0"#),
        (&[accepted, own(2, 5)], &[], r#"["/1", "/2"] +0 ?0 -0"#),
        (&[own(3, 9), own(2, 5)], &[], r#"["/2", "/1"] +0 ?1 -0"#),
        (&[Found::Blank, own(2, 5)], &[1], "+1 ?0 -1"),
        (&[own(1, 5)], &[], "+0 ?0 -1"),
        (&[own(2, 5)], &[], "is not in log.dirs"),
        (&[own(1, 5)], &[1], "helix.log.dirs.lost has its id"),
        (&[own(1, 7)], &[], "newer than the primary"),
        (&[own(1, 5), own(1, 5)], &[], "is a copy of /1"),
        (&[own(1, 5), foreign], &[], "another node"),
        (&[own(1, 5), own(9, 1)], &[], "may be an older copy"),
        (&[own(1, 5), Found::Primary], &[], "data directory of a node"),
    ] {
        let outcome = outcome(found, lost);
        assert!(outcome.contains(wanted), "{found:?}: {outcome}");
    }
}

#[test]
fn a_damaged_mark_explains_only_one_missing_step() {
    let trust = |mark| judge(Some(&known()), &Label { may_have_next_mark: true, ..label(1, mark) }, USUAL);
    assert_eq!([3, 4, 5].map(trust), [Trust::Older, Trust::Unmarked, Trust::Current].map(|it| Ok(Some(it))));
}

#[test]
fn another_primary_adopts_only_its_nodes_directories_and_only_on_request() {
    let of = |node, cluster| {
        let owner = Owner { node: NodeId(node), replica: ReplicaId(8), cluster };
        Label { replica: owner.replica, owner: Some(owner), ..label(1, 7) }
    };
    let ownerless = |replica| Label { replica: ReplicaId(replica), ..label(9, 7) };
    for (known, label, settings, wanted) in [
        (None, of(1, CLUSTER), NOW, "Adopted"),
        (None, of(1, CLUSTER), USUAL, "primary directory is missing"),
        (None, of(1, CLUSTER), Settings { has_peers: false, ..NOW }, "single node"),
        (None, of(2, CLUSTER), NOW, "another node (2)"),
        (Some(known()), of(1, CLUSTER), USUAL, "another primary"),
        (Some(known()), of(1, CLUSTER), NOW, "Adopted"),
        (Some(known()), of(1, ClusterId::from_bytes([2; 16])), NOW, "in cluster"),
        (Some(known()), ownerless(6), NOW, "Adopted"),
        (Some(known()), ownerless(8), NOW, "may belong to another node"),
        (Some(known()), label(1, 7), NOW, "newer than the primary"),
    ] {
        let outcome = format!("{:?}", judge(known.as_ref(), &label, settings));
        assert!(outcome.contains(wanted), "{label:?}: {outcome}");
    }
}

#[test]
fn directories_of_two_clusters_are_refused_before_any_is_adopted() {
    let found = [1, 2].map(|id| {
        let owner =
            Owner { node: NodeId(1), replica: ReplicaId(8), cluster: ClusterId::from_bytes([id; 16]) };
        (PathBuf::from(id.to_string()), Found::Secondary(Label { owner: Some(owner), ..label(id.into(), 7) }))
    });
    assert!(matched(None, &found, NOW).unwrap_err().contains("check the mounts"));
    assert!(matched(None, &found[..1], NOW).is_ok());
}
