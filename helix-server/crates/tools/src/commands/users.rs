//! `helix-server users`.

use std::path::{Path, PathBuf};

use aws_lc_rs::rand;
use clap::{Args, Subcommand};
use helix_platform::security::login::scram::{DEFAULT_ITERATIONS, SALT_BYTES, ScramHash};
use helix_platform::security::login::users::is_overridden;
use helix_platform::text_file;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
};

use super::failure::Failure;
use super::input::arguments::scram_hash;
use super::input::confirm::Confirmation;
use super::input::connection::ConnectionArgs;
use super::input::password;
use super::output::table::Table;
use super::output::{Change, Output};
use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::client::topics::unknown;

const FILE_WINS: &str =
    "If that file has this user, remove the lines there, or the old password goes on working";

/// The arguments of `users`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct UsersArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
enum Action {
    /// List the users that authenticate with SCRAM
    List,
    /// Create a user, or change the password. The first line of standard input is the password
    Set {
        /// The user
        user: String,
        /// The SASL mechanism [default: both]
        #[arg(long, value_name = "SCRAM-SHA-256|SCRAM-SHA-512", value_parser = scram_hash)]
        mechanism: Option<ScramHash>,
        /// Read the password from the first line of this file
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
    },
    /// Delete a user
    Delete {
        /// The user
        user: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// Kafka's number of a mechanism.
fn code(hash: ScramHash) -> i8 {
    match hash {
        ScramHash::Sha256 => 1,
        ScramHash::Sha512 => 2,
    }
}

impl UsersArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::new(self.connection.json);
        let change = match &self.action {
            Action::List => {
                let users = users(&mut self.connection.connect().await?).await?;
                return list(&users, &mut output);
            }
            Action::Set { user, mechanism, password_file } => {
                // It is read first: a person may type it, and brokers close idle connections.
                let password = read_password(user, password_file.as_deref())?;
                let hashes = mechanism.map_or(ScramHash::ALL.to_vec(), |hash| vec![hash]);
                let text = set(&mut self.connection.connect().await?, user, &hashes, &password).await?;
                Change { name: user.clone(), text }
            }
            Action::Delete { user, confirmation } => {
                delete(&mut self.connection.connect().await?, user, *confirmation).await?;
                Change { name: user.clone(), text: "deleted".to_owned() }
            }
        };
        Ok(output.changes(&[change])?)
    }
}

/// Returns what has changed.
async fn set(
    cluster: &mut Cluster,
    user: &str,
    hashes: &[ScramHash],
    password: &str,
) -> Result<String, ClientError> {
    check_users_files(cluster, user).await?;
    let users = users(cluster).await?;
    // Kafka changes only one credential of a user at a time.
    for hash in hashes {
        let upsertions = vec![credential(user, *hash, password)];
        alter(cluster, &AlterUserScramCredentialsRequest::default().with_upsertions(upsertions)).await?;
    }
    Ok(match users.iter().find(|(name, hash, _)| name == user && !hashes.contains(hash)) {
        None => "password set".to_owned(),
        Some((_, other, _)) => format!(
            "password set, but {} keeps its own; without --mechanism, the command sets both",
            other.mechanism()
        ),
    })
}

/// Fails if a node has the user in its users file. Each node knows only its own file.
async fn check_users_files(cluster: &mut Cluster, user: &str) -> Result<(), ClientError> {
    let named = vec![UserName::default().with_name(text(user))];
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(named));
    let down: Vec<i32> = cluster.fenced().await.iter().map(|broker| broker.broker_id.0).collect();
    let nodes: Vec<_> = cluster.nodes().keys().copied().collect();
    for node in down.iter().filter(|node| !nodes.contains(node)) {
        eprintln!(
            "helix-server: the users file of node {node} was not checked: the node is down. {FILE_WINS}"
        );
    }
    for node in nodes {
        let response = match cluster.node(node, &request, 0..=0).await {
            Ok(response) => response,
            // A node that is down must not keep an administrator from withdrawing access.
            Err(error) => {
                eprintln!(
                    "helix-server: the users file of node {node} was not checked: {error}. {FILE_WINS}"
                );
                continue;
            }
        };
        let mut reasons = response.results.iter().filter_map(|result| result.error_message.as_ref());
        if let Some(reason) = reasons.find(|reason| is_overridden(reason)) {
            return Err(ClientError::Usage(format!("user {user}: {}", reason.as_str())));
        }
    }
    Ok(())
}

async fn delete(cluster: &mut Cluster, user: &str, confirmation: Confirmation) -> Result<(), Failure> {
    check_users_files(cluster, user).await?;
    let users = users(cluster).await?;
    if users.iter().all(|(name, ..)| name != user) {
        return Err(unknown("user", user, users.iter().map(|(name, ..)| name.as_str())).into());
    }
    confirmation.ask(&format!("This deletes user {user}, whose clients can then no longer log in."))?;
    for (_, hash, _) in users.iter().filter(|(name, ..)| name == user) {
        let deletion = ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(code(*hash));
        alter(cluster, &AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion])).await?;
    }
    Ok(())
}

fn list(users: &[(String, ScramHash, i32)], output: &mut Output) -> Result<(), Failure> {
    let mut table = Table::new(&["user", "mechanism", "iterations"]);
    for (name, hash, iterations) in users {
        table.row([name.clone().into(), hash.mechanism().into(), (*iterations).into()]);
    }
    Ok(output.table(&table)?)
}

/// All users with their mechanisms and numbers of iterations.
pub(super) async fn users(cluster: &mut Cluster) -> Result<Vec<(String, ScramHash, i32)>, ClientError> {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let response = cluster.any(&request, 0..=0).await?;
    check("the users", response.error_code, response.error_message.as_ref())?;
    let mut users = Vec::new();
    for result in &response.results {
        for credential in &result.credential_infos {
            let hash = ScramHash::ALL.into_iter().find(|hash| code(*hash) == credential.mechanism);
            users.extend(hash.map(|hash| (result.user.as_str().to_owned(), hash, credential.iterations)));
        }
    }
    users.sort();
    Ok(users)
}

/// What the cluster stores in place of the password. The password itself stays on this machine.
fn credential(user: &str, hash: ScramHash, password: &str) -> ScramCredentialUpsertion {
    let mut salt = vec![0; SALT_BYTES];
    rand::fill(&mut salt).expect("the system has random numbers");
    let salted = hash.salted(password, &salt, DEFAULT_ITERATIONS);
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(code(hash))
        .with_iterations(DEFAULT_ITERATIONS as i32)
        .with_salt(salt.into())
        .with_salted_password(salted.into())
}

async fn alter(cluster: &mut Cluster, request: &AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
    let code = |response: &AlterUserScramCredentialsResponse| {
        response.results.first().map_or(0, |first| first.error_code)
    };
    let response = cluster.controller(request, 0..=0, code).await?;
    response.results.iter().try_for_each(|result| {
        check(&format!("user {}", result.user.as_str()), result.error_code, result.error_message.as_ref())
    })
}

fn read_password(user: &str, file: Option<&Path>) -> Result<String, Failure> {
    let read = match file {
        Some(file) => {
            text_file::read_exact(file).map(|text| text.lines().next().unwrap_or_default().to_owned())
        }
        None => password::ask_new(user),
    };
    let password = read.map_err(|error| Failure::new(format!("can't read the password: {error}")))?;
    if password.is_empty() {
        return Err(Failure::new(
            "the password is empty: write it to standard input, or use --password-file",
        ));
    }
    Ok(password)
}
