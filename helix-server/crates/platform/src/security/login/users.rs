//! The users of a cluster. A line of the users file is `NAME:MECHANISM:CREDENTIAL`; a user may have one line
//! for each mechanism.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

use arc_swap::ArcSwap;
use rpds::RedBlackTreeMapSync;
use thiserror::Error;

use super::scram::{CredentialError, MIN_ITERATIONS, ScramCredential, ScramHash};
use super::stand_in::{SaltSecret, StandIn};
use crate::ordered::CollectOrdered;
use crate::security::principal::Principal;
use crate::text_file;

/// Begins the reason why the cluster can't change or delete a user. Commands recognize it.
pub const IN_USERS_FILE: &str = "the users file has this user";
/// The same for a user of `sasl.jaas.config`.
pub const IN_JAAS: &str = "sasl.jaas.config has this user";

/// Whether a node's text says that its own files override what the cluster stores for a user.
pub fn is_overridden(reason: &str) -> bool {
    reason.starts_with(IN_USERS_FILE) || reason.starts_with(IN_JAAS)
}

/// The users file can't be used.
#[derive(Debug, Error)]
pub enum UsersError {
    /// It can't be read.
    #[error("can't read the users file {}: {source}", path.display())]
    Io {
        /// Its path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A line is invalid.
    #[error(
        "{}:{line}: not a user: {source}; `helix-server user NAME` prints valid lines",
        path.display()
    )]
    Line {
        /// Its path.
        path: PathBuf,
        /// The line.
        line: usize,
        /// What is wrong.
        source: CredentialError,
    },
}

/// The credentials of users, by name.
type Credentials = BTreeMap<String, Vec<ScramCredential>>;
/// The credentials that the cluster stores, by name. A user has at least one, and at most one for each hash
/// function. Copies share their entries, so the cost of a change doesn't follow the number of users.
pub type StoredUsers = RedBlackTreeMapSync<String, Vec<ScramCredential>>;

/// The users of `sasl.jaas.config`. As in Kafka, each counts only for PLAIN on its own listener.
#[derive(Clone, Default)]
struct PlainUsers {
    of_listener: Arc<Credentials>,
    /// Their names on all listeners.
    names: Arc<BTreeSet<String>>,
}

impl fmt::Debug for PlainUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} users", self.of_listener.len())
    }
}

/// All users: those of the users file, and those that the cluster stores. The file wins, so that an
/// administrator who is locked out can add a line.
#[derive(Clone)]
pub struct Users {
    file: Arc<Credentials>,
    plain: PlainUsers,
    stored: Arc<StoredUsers>,
    secret: SaltSecret,
}

impl Default for Users {
    fn default() -> Self {
        Self {
            file: Arc::default(),
            plain: PlainUsers::default(),
            stored: Arc::default(),
            secret: SaltSecret::random(),
        }
    }
}

impl PartialEq for Users {
    fn eq(&self, other: &Self) -> bool {
        self.file == other.file && self.stored == other.stored
    }
}

impl Eq for Users {}

/// A user with the credentials that were in force at a login.
#[derive(Clone, Debug)]
pub struct ProvenUser {
    pub principal: Principal,
    credentials: Vec<ScramCredential>,
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} users in the file, {} stored", self.file.len(), self.stored.size())
    }
}

impl Users {
    /// Reads the lines of a users file. Empty lines and those that begin with `#` have no meaning.
    ///
    /// # Errors
    /// If a line is not a user; `path` is for the message.
    pub fn parse(path: &Path, text: &str) -> Result<Self, UsersError> {
        let mut users = Credentials::new();
        let is_user = |line: &str| !line.is_empty() && !line.starts_with('#');
        for (number, line) in (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| is_user(line)) {
            let invalid = |source| UsersError::Line { path: path.to_owned(), line: number, source };
            let (name, credential) = split(line).ok_or_else(|| invalid(CredentialError))?;
            let credential: ScramCredential = credential.parse().map_err(invalid)?;
            let known = users.entry(name.to_owned()).or_default();
            known.retain(|one| one.hash != credential.hash);
            known.push(credential);
        }
        Ok(Self { file: Arc::new(users), ..Self::default() })
    }

    /// These users and those that the cluster stores.
    #[must_use]
    pub fn and(&self, stored: &Arc<StoredUsers>) -> Self {
        Self { stored: Arc::clone(stored), ..self.clone() }
    }

    /// The same users, with the cluster's secret for the salts of unknown names.
    #[must_use]
    pub fn with_secret(self, secret: SaltSecret) -> Self {
        Self { secret, ..self }
    }

    /// Number of users in the file.
    #[must_use]
    pub fn in_file(&self) -> usize {
        self.file.len()
    }

    fn credentials(&self, name: &str) -> Option<&Vec<ScramCredential>> {
        self.file.get(name).or_else(|| self.stored.get(name))
    }

    /// Whether a user exists.
    #[must_use]
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.credentials(name).is_some() || self.plain.names.contains(name)
    }

    /// Whether there is no user at all.
    pub fn is_empty(&self) -> bool {
        self.file.is_empty() && self.stored.is_empty()
    }

    /// Whether the users file has this user. Stored credentials of the name then have no effect.
    pub fn is_in_file(&self, name: &str) -> bool {
        self.file.contains_key(name)
    }

    /// Whether `sasl.jaas.config` has this user. For PLAIN, stored credentials then have no effect.
    pub fn is_in_jaas(&self, name: &str) -> bool {
        self.plain.names.contains(name)
    }

    pub fn salts_in_file(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        self.file
            .iter()
            .map(|(name, all)| (name.clone(), all.iter().flat_map(|it| it.salt.clone()).collect()))
    }

    /// The credential of a user for one mechanism.
    pub(super) fn credential(&self, name: &str, hash: ScramHash) -> Option<&ScramCredential> {
        self.credentials(name)?.iter().find(|one| one.hash == hash)
    }

    pub(super) fn stand_in(&self, name: &str, hash: ScramHash) -> StandIn {
        StandIn::new(&self.secret, name, hash, self.file.values().chain(self.stored.values()).flatten())
    }

    /// Whether this is the password of the user. Takes some milliseconds, for unknown users too.
    pub(super) fn has_password(&self, name: &str, password: &str) -> bool {
        let (file, plain, stored) = (&self.file, &self.plain.of_listener, &self.stored);
        let usual = file.values().chain(plain.values()).chain(stored.values()).find_map(|known| known.last());
        let hash = usual.map_or(ScramHash::Sha512, |credential| credential.hash);
        let StandIn { salt, iterations } = self.stand_in(name, hash);
        let known = file.get(name).or_else(|| plain.get(name)).or_else(|| stored.get(name));
        match known.and_then(|known| known.last()) {
            Some(credential) => credential.is_of(password),
            None => {
                std::hint::black_box(hash.salted(password, &salt, iterations));
                false
            }
        }
    }

    /// Remembers a user whose password has just been checked against these users.
    pub fn proven(&self, principal: Principal) -> ProvenUser {
        let known =
            self.credentials(principal.name()).or_else(|| self.plain.of_listener.get(principal.name()));
        let credentials = known.cloned().unwrap_or_default();
        ProvenUser { principal, credentials }
    }

    /// Whether the user still exists, perhaps with another password. A new user of the name does not count.
    pub fn still_has(&self, user: &ProvenUser) -> bool {
        let name = user.principal.name();
        let mut now = self.credentials(name).into_iter().chain(self.plain.of_listener.get(name)).flatten();
        // A node that loads its metadata from a snapshot can only compare the credentials.
        now.any(|now| user.credentials.iter().any(|then| now.shares_account(then) || now == then))
    }

    /// Whether the user still exists, and no password has changed.
    pub fn has_unchanged(&self, user: &ProvenUser) -> bool {
        self.credentials(user.principal.name()).is_some_and(|now| {
            *now == user.credentials
                && now.iter().zip(&user.credentials).all(|(now, then)| now.shares_account(then))
        })
    }

    /// Marks the users that `earlier` has too as the same ones.
    fn succeed(&mut self, earlier: &Self) {
        for (name, credentials) in Arc::make_mut(&mut self.file) {
            let earlier = earlier.file.get(name).map_or(&[][..], Vec::as_slice);
            credentials.iter_mut().for_each(|credential| credential.succeed(earlier));
        }
    }
}

/// Splits a line into the name, which may have colons, and `MECHANISM:CREDENTIAL`.
fn split(line: &str) -> Option<(&str, &str)> {
    let at = ScramHash::ALL.iter().filter_map(|hash| line.rfind(&format!(":{}:", hash.mechanism()))).max()?;
    (at > 0).then(|| (&line[..at], &line[at + 1..]))
}

/// The line of a user in the users file.
#[must_use]
pub fn line(name: &str, credential: &ScramCredential) -> String {
    format!("{name}:{}:{credential}", credential.hash.mechanism())
}

/// The users in force, and the file that they come from.
#[derive(Debug)]
pub struct UserDirectory {
    path: Option<PathBuf>,
    users: Arc<ArcSwap<Users>>,
    plain: PlainUsers,
    is_plain_dormant: AtomicBool,
}

impl UserDirectory {
    /// Reads the users file, if there is one.
    ///
    /// # Errors
    /// If it can't be read or has an invalid line.
    pub(crate) fn open(path: Option<&Path>) -> Result<Self, UsersError> {
        let users = path.map(read).transpose()?.unwrap_or_default();
        let users = Arc::new(ArcSwap::from_pointee(users));
        Ok(Self {
            path: path.map(Path::to_owned),
            users,
            plain: PlainUsers::default(),
            is_plain_dormant: false.into(),
        })
    }

    /// Makes the names of all listeners' PLAIN users known, so that single sign-on can't take one.
    pub(crate) fn with_plain_names(mut self, names: BTreeSet<String>) -> Self {
        self.plain.names = Arc::new(names);
        self
    }

    /// The directory of one listener, which follows the same file. The pairs are names and passwords.
    pub(crate) fn with_plain_users(&self, users: &[(String, String)]) -> Self {
        let hashed = |(name, password): &(String, String)| {
            (name.clone(), vec![ScramCredential::new(ScramHash::Sha512, password, MIN_ITERATIONS)])
        };
        let of_listener = Arc::new(users.iter().map(hashed).collect_map());
        let plain = PlainUsers { of_listener, names: Arc::clone(&self.plain.names) };
        Self {
            path: self.path.clone(),
            users: Arc::clone(&self.users),
            plain,
            is_plain_dormant: false.into(),
        }
    }

    /// From now on, the users of `sasl.jaas.config` don't exist.
    pub(crate) fn drop_plain_users(&self) {
        self.is_plain_dormant.store(true, Ordering::SeqCst);
    }

    /// The users in force.
    pub fn users(&self) -> Arc<Users> {
        match self.users.load_full() {
            users if self.plain.names.is_empty() || self.is_plain_dormant.load(Ordering::SeqCst) => users,
            users => Arc::new(Users { plain: self.plain.clone(), ..Users::clone(&users) }),
        }
    }

    /// Whether there is no file, and so never a user.
    pub(crate) fn is_empty_for_good(&self) -> bool {
        self.path.is_none()
    }

    /// Reads the file again. After an error, the earlier users stay in force. Returns whether they changed.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn reload(&self) -> Result<bool, UsersError> {
        let Some(path) = &self.path else { return Ok(false) };
        let (mut users, earlier) = (read(path)?, self.users.load());
        let changed = **earlier != users;
        if changed {
            users.succeed(&earlier);
            self.users.store(users.into());
        }
        Ok(changed)
    }
}

fn read(path: &Path) -> Result<Users, UsersError> {
    let text =
        text_file::read_exact(path).map_err(|source| UsersError::Io { path: path.to_owned(), source })?;
    Users::parse(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::login::scram::SALT_BYTES;

    fn of(name: &str, password: &str, hash: ScramHash) -> String {
        line(name, &ScramCredential::of_password(hash, password, vec![1; SALT_BYTES], 4096))
    }

    #[test]
    fn a_plain_user_has_a_password_on_one_listener_and_a_name_on_all() {
        let of_node = UserDirectory::open(None).unwrap().with_plain_names(["ann".to_owned()].into());
        let own = of_node.with_plain_users(&[("ann".to_owned(), "secret".to_owned())]).users();
        assert!(own.has_password("ann", "secret") && own.still_has(&own.proven(Principal::user("ann"))));
        assert!(of_node.users().contains("ann") && !of_node.users().has_password("ann", "secret"));
    }

    fn parse(text: &str) -> Result<Users, UsersError> {
        Users::parse(Path::new("users"), text)
    }

    #[test]
    fn a_user_has_one_credential_for_each_mechanism() {
        let lines = [
            "# comment".to_owned(),
            of("a:b", "old", ScramHash::Sha512),
            of("a:b", "new", ScramHash::Sha512),
            String::new(),
            of("a:b", "new", ScramHash::Sha256),
        ];
        let users = parse(&lines.join("\n")).unwrap();
        assert_eq!(users.in_file(), 1);
        assert!(users.has_password("a:b", "new") && !users.has_password("a:b", "old"));
        assert!(!users.has_password("a", "new"));
        assert!(users.credential("a:b", ScramHash::Sha256).unwrap().is_of("new"));
    }

    #[test]
    fn an_invalid_line_is_named() {
        let text = format!("{}\nbob:secret\n", of("alice", "x", ScramHash::Sha256));
        assert!(parse(&text).unwrap_err().to_string().starts_with("users:2: not a user"));
    }

    #[test]
    fn a_login_outlives_a_new_password_but_not_its_user() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let directory = UserDirectory::open(Some(file.path())).unwrap();
        let with = |users: &[(&str, &str)]| {
            let lines: Vec<_> =
                users.iter().map(|(name, password)| of(name, password, ScramHash::Sha256)).collect();
            // As an editor of Windows or of an old Mac saves it.
            std::fs::write(file.path(), format!("\u{feff}{}", lines.join("\r"))).unwrap();
            directory.reload().unwrap();
            directory.users()
        };
        let alice = with(&[("alice", "first")]).proven(Principal::user("alice"));
        let counts = |users: Arc<Users>| (users.still_has(&alice), users.has_unchanged(&alice));
        assert_eq!(counts(with(&[("alice", "first"), ("bob", "x")])), (true, true));
        assert_eq!(counts(with(&[("alice", "second")])), (true, false));
        assert_eq!(counts(with(&[("bob", "x")])), (false, false));
        assert_eq!(counts(with(&[("alice", "third")])), (false, false));
    }

    #[test]
    fn a_file_with_an_error_changes_nothing() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), of("alice", "x", ScramHash::Sha256)).unwrap();
        let directory = UserDirectory::open(Some(file.path())).unwrap();
        std::fs::write(file.path(), "bob").unwrap();
        assert!(directory.reload().is_err());
        assert!(directory.users().contains("alice"));
        std::fs::write(file.path(), of("bob", "x", ScramHash::Sha256)).unwrap();
        assert!(directory.reload().unwrap() && !directory.reload().unwrap());
        assert!(directory.users().contains("bob") && !directory.users().contains("alice"));
    }
}
