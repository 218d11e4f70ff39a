//! What the ids of one registry mean in another.

use std::collections::BTreeSet;

use helix_schemas::names::context_of;

use super::identity::parse;
use super::records::Stored;
use super::state::{State, target};

#[derive(Default)]
pub struct Ids {
    /// They mean another schema there.
    pub colliding: BTreeSet<i32>,
    pub missing: BTreeSet<i32>,
}

pub fn between(source: &State, destination: &State) -> Ids {
    let mut ids = Ids::default();
    for there in source.subjects.values().flat_map(|it| it.values()) {
        match destination.with_id(context_of(&there.subject), there.id).next() {
            Some(here) if are_same([(source, there), (destination, here)]) => {}
            Some(_) => drop(ids.colliding.insert(there.id)),
            None => drop(ids.missing.insert(there.id)),
        }
    }
    ids
}

fn are_same(both: [(&State, &Stored); 2]) -> bool {
    // The ids of references are compared in their turn.
    let references = both.map(|(state, it)| {
        BTreeSet::from_iter(
            it.references
                .iter()
                .map(|to| (&to.name, state.version(&target(it, to), to.version).map(|it| it.id))),
        )
    });
    let texts = both.map(|(_, it)| (it.schema_type, &it.schema));
    let fingerprint = |(state, it)| parse(state, it).ok().map(|it| it.fingerprint);
    references[0] == references[1]
        && (texts[0] == texts[1] || fingerprint(both[0]).is_some_and(|it| fingerprint(both[1]) == Some(it)))
}
