//! The logins of browsers with a password. A cookie holds a random id; the node remembers whose it is.

use std::collections::HashMap;
use std::time::Duration;

use helix_platform::security::login::users::ProvenUser;
use helix_platform::security::oidc::attempt::random_secret;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a login counts at most.
const MAX_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A login ends after this time without a request.
const MAX_IDLE: Duration = Duration::from_secs(3600);
/// Most logins of one user, and of all. The oldest one makes room for another.
const MAX_PER_USER: usize = 20;
const MAX_SESSIONS: usize = 1000;

/// All logins of this node.
#[derive(Debug)]
pub(crate) struct Sessions {
    lifetime: Duration,
    open: Mutex<HashMap<String, Login>>,
}

#[derive(Debug)]
struct Login {
    user: ProvenUser,
    began: Instant,
    used: Instant,
}

impl Sessions {
    /// `max_reauth_ms` limits logins over Kafka, and these too; 0 stands for no limit.
    pub(crate) fn new(max_reauth_ms: i64) -> Self {
        let limit = u64::try_from(max_reauth_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        Self { lifetime: limit.map_or(MAX_LIFETIME, |limit| limit.min(MAX_LIFETIME)), open: Mutex::default() }
    }

    /// How long a login counts.
    pub(super) fn lifetime(&self) -> Duration {
        self.lifetime
    }

    /// Begins a session of this user. Returns its id.
    pub(super) fn begin(&self, user: ProvenUser) -> String {
        let id = random_secret();
        let now = Instant::now();
        let mut open = self.open.lock();
        open.retain(|_, login| self.is_valid(login, now));
        if open.values().filter(|login| login.user.principal == user.principal).count() >= MAX_PER_USER {
            remove_oldest(&mut open, |login| login.user.principal == user.principal);
        } else if open.len() >= MAX_SESSIONS {
            remove_oldest(&mut open, |_| true);
        }
        open.insert(id.clone(), Login { user, began: now, used: now });
        id
    }

    /// The user with this session, if it still counts.
    pub(super) fn user(&self, id: &str) -> Option<ProvenUser> {
        let now = Instant::now();
        let mut open = self.open.lock();
        let login = open.get_mut(id).filter(|login| self.is_valid(login, now))?;
        login.used = now;
        Some(login.user.clone())
    }

    /// Ends a session, if it exists.
    pub(super) fn end(&self, id: &str) {
        self.open.lock().remove(id);
    }

    fn is_valid(&self, login: &Login, now: Instant) -> bool {
        now.duration_since(login.began) < self.lifetime && now.duration_since(login.used) < MAX_IDLE
    }
}

fn remove_oldest(open: &mut HashMap<String, Login>, is_meant: impl Fn(&Login) -> bool) {
    let meant = open.iter().filter(|(_, login)| is_meant(login));
    let oldest = meant.min_by_key(|(_, login)| login.began).map(|(id, _)| id.clone());
    if let Some(id) = oldest {
        open.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::security::login::users::Users;
    use helix_platform::security::principal::Principal;

    use super::*;

    fn user(name: &str) -> ProvenUser {
        Users::default().proven(Principal::user(name))
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_by_itself_and_on_request() {
        let sessions = Sessions::new(0);
        let alice = user("alice");
        let [ended, idle, busy] = [(); 3].map(|()| sessions.begin(alice.clone()));
        sessions.end(&ended);
        assert!(sessions.user(&ended).is_none() && sessions.user("guessed").is_none());
        let mut passed = Duration::ZERO;
        while passed + MAX_IDLE / 2 < MAX_LIFETIME {
            assert_eq!(sessions.user(&busy).unwrap().principal, alice.principal);
            tokio::time::advance(MAX_IDLE / 2).await;
            passed += MAX_IDLE / 2;
        }
        assert!(sessions.user(&idle).is_none());
        assert!(sessions.user(&busy).is_some());
        tokio::time::advance(MAX_IDLE / 2).await;
        assert!(sessions.user(&busy).is_none(), "the lifetime is over");
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_with_many_sessions_ends_only_their_own() {
        let sessions = Sessions::new(60_000);
        assert_eq!(sessions.lifetime(), Duration::from_secs(60));
        let bob = sessions.begin(user("bob"));
        let mut ids = Vec::new();
        for _ in 0..=MAX_PER_USER {
            tokio::time::advance(Duration::from_millis(1)).await;
            ids.push(sessions.begin(user("alice")));
        }
        let valid: Vec<bool> = ids.iter().map(|id| sessions.user(id).is_some()).collect();
        assert!(!valid[0] && valid[1..].iter().all(|valid| *valid));
        assert!(sessions.user(&bob).is_some());
    }
}
