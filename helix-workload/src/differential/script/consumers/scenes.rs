//! Cases that have a group of their own.

use kafka_protocol::messages::ApiKey;

use super::super::super::case::Case;
use super::super::common::in_scene;
use super::member::Group;

/// A name, and the steps for a new group.
pub(super) type Scene = (&'static str, fn(&Group) -> Vec<Case>);

/// The cases of these scenes for one version of an API.
pub(super) fn play(api: ApiKey, version: i16, scenes: &[Scene]) -> Vec<Case> {
    let cases = scenes.iter().enumerate().flat_map(|(number, (scene, steps))| {
        let group = Group::new(&format!("consumers-{api:?}-{version}-{number}"), "orders", (api, version));
        in_scene(scene, steps(&group))
    });
    cases.collect()
}
