//! The sessions of the console's single sign-on, from level 23 on. Every node has them, so a load balancer
//! may send each request elsewhere. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::security::oidc::Identity;
use serde::{Deserialize, Serialize};

/// Beyond these limits, the session that would expire first makes room.
const MAX_PER_USER: usize = 20;
const MAX_BYTES: usize = 4 << 20;
/// What a session takes besides its names, and what a name takes besides its text.
const SESSION_BYTES: usize = 200;
const NAME_BYTES: usize = 24;

/// A hash of the id in a browser's cookie. So nobody who reads the metadata can use a session.
pub type SessionKey = [u8; 32];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionChange {
    Begin { key: SessionKey, identity: Identity, now_ms: i64, expires_ms: i64 },
    End(SessionKey),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    identity: Identity,
    expires_ms: i64,
    /// An ended session stays until it expires, so that a late repetition of its beginning has no effect.
    has_ended: bool,
}

impl Session {
    fn bytes(&self) -> usize {
        let names = self.identity.groups.iter().chain([&self.identity.user]);
        SESSION_BYTES + names.map(|name| NAME_BYTES + name.len()).sum::<usize>()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleSessions(BTreeMap<SessionKey, Arc<Session>>);

impl ConsoleSessions {
    /// Whose session this is, if it still counts.
    pub fn identity(&self, key: &SessionKey, now_ms: i64) -> Option<&Identity> {
        let session = self.0.get(key).filter(|it| !it.has_ended && now_ms < it.expires_ms)?;
        Some(&session.identity)
    }

    pub(crate) fn apply(&mut self, change: SessionChange) {
        match change {
            SessionChange::Begin { key, .. } if self.0.contains_key(&key) => {}
            SessionChange::Begin { key, identity, now_ms, expires_ms } => {
                let session = Session { identity, expires_ms, has_ended: false };
                self.0.retain(|_, it| now_ms < it.expires_ms);
                self.make_room_for(&session);
                self.0.insert(key, Arc::new(session));
            }
            SessionChange::End(key) => {
                self.0.entry(key).and_modify(|it| Arc::make_mut(it).has_ended = true);
            }
        }
    }

    fn make_room_for(&mut self, new: &Session) {
        let is_own = |it: &Session| it.identity.user == new.identity.user;
        if self.0.values().filter(|it| is_own(it)).count() >= MAX_PER_USER {
            self.remove_first_of(is_own);
        }
        let mut bytes = new.bytes() + self.0.values().map(|it| it.bytes()).sum::<usize>();
        while bytes > MAX_BYTES
            && let Some(removed) = self.remove_first_of(|_| true)
        {
            bytes -= removed.bytes();
        }
    }

    fn remove_first_of(&mut self, is_meant: impl Fn(&Session) -> bool) -> Option<Arc<Session>> {
        let meant = self.0.iter().filter(|(_, it)| is_meant(it));
        let key = *meant.min_by_key(|(_, it)| (!it.has_ended, it.expires_ms))?.0;
        self.0.remove(&key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> SessionKey {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&(number as u64).to_le_bytes());
        key
    }

    fn begin(number: usize, user: &str, groups: Vec<String>) -> SessionChange {
        let (identity, now_ms) =
            (Identity { user: user.to_owned(), groups, ..Identity::default() }, number as i64);
        SessionChange::Begin { key: key(number), identity, now_ms, expires_ms: now_ms + 10_000 }
    }

    #[test]
    fn a_session_ends_by_itself_and_no_repetition_revives_an_ended_one() {
        let mut sessions = ConsoleSessions::default();
        for change in [begin(0, "a", vec![]), begin(1, "b", vec![]), SessionChange::End(key(1))] {
            sessions.apply(change);
        }
        sessions.apply(begin(1, "b", vec![]));
        let user = |number, now_ms| sessions.identity(&key(number), now_ms).map(|it| it.user.as_str());
        assert_eq!([user(0, 9_999), user(0, 10_000), user(1, 1), user(2, 1)], [Some("a"), None, None, None]);
        sessions.apply(begin(20_000, "c", vec![]));
        assert_eq!(sessions.0.len(), 1, "expired sessions are removed");
    }

    #[test]
    fn the_formats_of_level_23_stay_readable() {
        let identity = [&b"\x03bob\x01\x03ops\x01"[..], &[9; 32]].concat();
        let command = [&[0][..], &[7; 32], &identity, &[2, 20]].concat();
        let checkpoint = [&[1][..], &[7; 32], &identity, &[20, 0]].concat();
        let mut sessions = ConsoleSessions::default();
        sessions.apply(postcard::from_bytes(&command).unwrap());
        assert_eq!(sessions, postcard::from_bytes(&checkpoint).unwrap());
        let (user, groups) = ("bob".to_owned(), vec!["ops".to_owned()]);
        let expected = Identity { user, groups, has_groups_claim: true, meaning: [9; 32] };
        assert_eq!([9, 10].map(|now_ms| sessions.identity(&[7; 32], now_ms)), [Some(&expected), None]);
    }

    #[test]
    fn a_user_ends_only_their_own_sessions_and_all_stay_within_their_memory() {
        let mut sessions = ConsoleSessions::default();
        sessions.apply(begin(0, "bob", vec![]));
        (1..=MAX_PER_USER + 1).for_each(|number| sessions.apply(begin(number, "alice", vec![])));
        assert_eq!([0, 1, 2].map(|number| sessions.identity(&key(number), 0).is_some()), [true, false, true]);
        for number in 100..1000 {
            sessions.apply(begin(number, &number.to_string(), vec!["g".repeat(10_000)]));
        }
        assert!(sessions.0.values().map(|it| it.bytes()).sum::<usize>() <= MAX_BYTES);
        assert!(sessions.identity(&key(999), 0).is_some());
    }
}
