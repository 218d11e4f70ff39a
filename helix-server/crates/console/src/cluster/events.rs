//! Turns the events of all nodes into one list for people. Pure.

use std::collections::BTreeMap;

use helix_platform::ids::NodeId;
use helix_platform::ops::journal::{Event, Happening};
use helix_platform::security::principal::Principal;
use serde::Serialize;

use crate::words::{plural, sentence_case, span};

/// Equal events within this time appear once, as those of a request that a client has repeated.
const REPEAT_MS: i64 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Down,
    Node,
    Election,
    Change,
}

#[derive(Debug, Serialize)]
pub(super) struct Row {
    at_ms: i64,
    kind: Kind,
    title: String,
    detail: String,
}

/// Takes events with the oldest first, and returns the newest first. Several nodes report the same outage,
/// which appears once.
pub(super) fn rows(events: Vec<Event>, with_changes: bool, sees_topic: impl Fn(&str) -> bool) -> Vec<Row> {
    let (mut down_since_ms, mut is_member) = (BTreeMap::<NodeId, i64>::new(), BTreeMap::new());
    let row = |Event { at_ms, node, what }| {
        let mut back = |node| {
            let detail = format!("It was down for {}.", span(at_ms - down_since_ms.remove(&node)?));
            Some((Kind::Node, format!("Node {node} is back"), detail))
        };
        let (kind, title, detail) = match what {
            Happening::Started => {
                back(node).unwrap_or_else(|| (Kind::Node, format!("Node {node} started"), String::new()))
            }
            Happening::Back(other) => back(other)?,
            Happening::Down(other) if down_since_ms.contains_key(&other) => return None,
            Happening::Down(other) => {
                down_since_ms.insert(other, at_ms);
                (Kind::Down, format!("Node {other} went down"), format!("Node {node} lost contact with it."))
            }
            Happening::Joined(other) | Happening::Left(other) => {
                let has_joined = matches!(what, Happening::Joined(_));
                if is_member.insert(other, has_joined) == Some(has_joined) {
                    return None;
                }
                let verb = if has_joined { "joined" } else { "left" };
                (Kind::Node, format!("Node {other} {verb} the cluster"), String::new())
            }
            Happening::Healing(other) => (
                Kind::Node,
                format!("Re-replication began for node {other}"),
                "Other nodes take its replicas.".to_owned(),
            ),
            Happening::LeadsMetadata => {
                (Kind::Election, format!("Node {node} became the active controller"), String::new())
            }
            Happening::Elected(count, names) => {
                let title = format!("Node {node} became the leader of {}", plural(count, "partition"));
                let mut named = names.split([',', ' ']).filter_map(|partition| partition.rsplit_once('-'));
                let is_seen = named.all(|(topic, _)| sees_topic(topic));
                (Kind::Election, title, if is_seen { names } else { String::new() })
            }
            Happening::Changed { .. } if !with_changes => return None,
            Happening::Changed { action, details, user, host } => {
                // The title of "topic deleted" already says what its first field is.
                let detail =
                    |(name, value): &(String, String)| match action.starts_with(&name.replace('_', " ")) {
                        true if *name == details[0].0 => value.clone(),
                        _ => detail(name, value),
                    };
                let details = details.iter().map(detail).collect::<Vec<_>>().join("; ");
                let user = if user == Principal::default().name() { "an anonymous user" } else { &user };
                (Kind::Change, sentence_case(&action), format!("{details}. By {user} from {host}."))
            }
        };
        Some(Row { at_ms, kind, title, detail })
    };
    let mut rows: Vec<Row> = events.into_iter().filter_map(row).collect();
    rows.dedup_by(|next, one| {
        next.at_ms - one.at_ms < REPEAT_MS && (&next.title, &next.detail) == (&one.title, &one.detail)
    });
    rows.reverse();
    rows
}

/// A field of the audit log.
fn detail(name: &str, value: &str) -> String {
    match name {
        "of" | "changed" => value.to_owned(),
        _ => format!("{}: {value}", name.replace('_', " ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_names_no_hidden_topic() {
        let mut won = helix_api::monitor::Affected::default();
        (0..20).for_each(|number| won.add(if number == 1 { "a-b" } else { "a" }, number));
        let event = Event { at_ms: 0, node: NodeId(1), what: Happening::Elected(20, won.names()) };
        let detail =
            |seen: &[&str]| rows(vec![event.clone()], false, |it| seen.contains(&it)).remove(0).detail;
        assert_eq!([detail(&["a", "a-b"]), detail(&["a"])], [won.names(), String::new()]);
    }

    #[test]
    fn an_outage_appears_once_and_changes_only_for_administrators() {
        let event = |seconds: i64, node, what| Event { at_ms: 1000 * seconds, node: NodeId(node), what };
        let details = vec![("operation".to_owned(), "Read".to_owned())];
        let [action, user, host] = ["ACL created", "ann", "::1"].map(str::to_owned);
        let events = vec![
            event(1, 1, Happening::Down(NodeId(3))),
            event(2, 2, Happening::Down(NodeId(3))),
            event(43, 3, Happening::Started),
            event(44, 1, Happening::Back(NodeId(3))),
            event(45, 1, Happening::Changed { action, details, user, host }),
        ];
        let texts = |with_changes| -> Vec<String> {
            let rows = rows(events.clone(), with_changes, |_| true).into_iter();
            rows.map(|row| format!("{}: {}", row.title, row.detail)).collect()
        };
        let expected = [
            "ACL created: operation: Read. By ann from ::1.",
            "Node 3 is back: It was down for 42 seconds.",
            "Node 3 went down: Node 1 lost contact with it.",
        ];
        assert_eq!(texts(true), expected);
        assert_eq!(texts(false), expected[1..]);
    }
}
