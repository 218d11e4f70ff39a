//! The command line.

mod help;

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use helix_platform::config::topic::tier;
use helix_platform::config::{
    ConfigErrors, Gathered, Given, REGISTRY_LISTEN, ServerConfig, parse_assignment,
};
use helix_platform::env::Env;
use helix_platform::ops::http::admin_client::NodeAddress;
use helix_platform::ops::reports::force_election::{RecoverRequest, Selection};
use helix_platform::secrets;
use helix_platform::security::login::scram::ScramHash;
use helix_tools::commands::input::arguments::scram_hash;
use helix_tools::commands::input::connection::{ConnectionArgs, VARIABLES};
use helix_tools::commands::input::node_address::{default_data_dir, usual_addresses};
use helix_tools::commands::{Tool, acls};
use thiserror::Error;

/// What the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    /// Run a server.
    Run(Box<ServerConfig>),
    /// Show the configuration that a server would run with.
    Check(Box<ServerConfig>),
    /// Print the write-ahead log of a stopped server.
    WalDump {
        /// The server's data directory.
        data_dir: PathBuf,
        /// Print lines of JSON.
        json: bool,
    },
    /// Check the write-ahead log of a stopped server.
    WalVerify {
        /// The server's data directory.
        data_dir: PathBuf,
    },
    /// Print the line of a user for the users file, with a password from standard input.
    User {
        /// The user's name.
        name: String,
        /// The hash function.
        hash: ScramHash,
    },
    /// Print the rights that clients of a running server lack.
    MissingAcls {
        /// The server.
        node: NodeAddress,
    },
    /// Ask a running server about groups without a leader.
    Recover {
        /// Where the server may be reached; the first address at which one runs counts.
        nodes: Vec<NodeAddress>,
        /// What to ask.
        request: RecoverRequest,
    },
    /// Run a command for operators.
    Tool(Box<Tool>),
    /// Check this machine for a server with this configuration.
    Doctor {
        /// The configuration.
        config: Box<ServerConfig>,
        /// Print JSON.
        json: bool,
    },
    /// Run the load generator.
    Workload(Vec<OsString>),
    /// Print a script that completes commands in a shell.
    Completions(Shell),
    /// Write manual pages into a folder.
    Manual(PathBuf),
}

/// Why the program does not do anything.
#[derive(Debug, Error)]
pub enum CliError {
    /// Wrong usage, or a request for help or the version; `clap::Error::exit` handles each.
    #[error(transparent)]
    Usage(#[from] clap::Error),
    /// The configuration is not valid.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
}

#[derive(Debug, Parser)]
#[command(
    name = "helix-server",
    version = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BUILT_FROM"), ")"),
    about = "A Kafka-wire-compatible distributed log broker. Without arguments: a single node on 127.0.0.1:9092.",
    args_conflicts_with_subcommands = true,
    after_help = ENVIRONMENT_HELP
)]
struct Cli {
    #[command(subcommand)]
    command: Option<Sub>,
    #[command(flatten)]
    run: RunArgs,
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Run an empty node with a schema registry for tests, print its addresses, and delete its data on exit.
    /// With port 0 in --listen, the node picks a free port for every listener [env: HELIX_DEV]
    #[arg(long)]
    dev: bool,
    /// The broker id of this node, 0 or more [default: 1]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    node_id: Option<String>,
    /// The directory for all data [default: ./helix-data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// The address that Kafka clients connect to [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// The address that this node advertises to clients [default: that of --listen]
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// The address that the other nodes connect to [default: this node's address in --peers]
    #[arg(long, value_name = "HOST:PORT")]
    peer_listen: Option<String>,
    /// The address to advertise to nodes whose --peers does not list this node [default: that of
    /// --peer-listen]
    #[arg(long, value_name = "HOST:PORT")]
    peer_advertise: Option<String>,
    /// Never bootstrap a new cluster; only join the cluster of --peers
    #[arg(long)]
    join: bool,
    /// Run only in the cluster with this id, and never bootstrap a new one
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,
    /// Keep the cluster's id in this file, outside the data volume. While it exists, never bootstrap a new
    /// cluster
    #[arg(long, value_name = "FILE")]
    cluster_id_file: Option<String>,
    /// The object store for tiered storage: `s3://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`,
    /// `gs://BUCKET/PREFIX` or `file:///FOLDER`
    #[arg(long, value_name = "URL")]
    remote_store: Option<String>,
    /// Serve the REST API of the schema registry here, usually on port 8081
    #[arg(long, value_name = "HOST:PORT")]
    registry_listen: Option<String>,
    /// The initial voters, which bootstrap the cluster. Give each the same list. A node with a new id joins
    /// through them
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    peers: Option<String>,
    /// The address that serves the console, metrics and health [default: 127.0.0.1:9644]
    #[arg(long, value_name = "HOST:PORT")]
    http_listen: Option<String>,
    /// The rack or zone of this node
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    /// What acks=all waits for: a majority has the data in its page cache, or synced to disk [default:
    /// replication-only]
    #[arg(long, value_name = "replication-only|fsync")]
    write_durability: Option<String>,
    /// Whether a node with a replaced, empty disk waits until no partition is changing its replicas, or joins
    /// now. With now, an empty primary directory also takes over the other log directories [default: wait]
    #[arg(long, value_name = "wait|now")]
    replace_disk: Option<String>,
    /// The log level (error, warn, info, debug or trace), or a filter as in RUST_LOG [default: info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// The format of log messages [default: text]
    #[arg(long, value_name = "text|json")]
    log_format: Option<String>,
    /// A file with any of these settings and properties: TOML, or Kafka's server.properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a property, for instance num.partitions=3; can be repeated. docs/configuration.md lists them all
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
}

const ENVIRONMENT_HELP: &str = "\
Every setting and property can also be given in the environment: HELIX_ and its name in capitals, with _ for . and -, for instance \
HELIX_DATA_DIR or HELIX_NUM_PARTITIONS. Flags override the environment, and the environment overrides the file.";

#[derive(Debug, Subcommand)]
enum Sub {
    #[command(flatten)]
    Tool(Tool),
    /// Check this machine for a server with this configuration, and say what to change
    Doctor {
        #[command(flatten)]
        run: Box<RunArgs>,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Check a configuration (flags, file and environment) and show each effective value with its source
    Check(Box<RunArgs>),
    /// Inspect the write-ahead log of a stopped server
    Wal {
        #[command(subcommand)]
        action: WalAction,
    },
    /// Print a user's SCRAM credential for helix.users.file; reads the password from standard input
    User(UserArgs),
    /// List, add and remove ACLs for authorization, and show which ones clients lack
    Acls {
        #[command(flatten)]
        connection: ConnectionArgs,
        #[command(subcommand)]
        action: AclsAction,
    },
    /// Show the offline partitions of a running node, and force an unclean leader election
    #[command(long_about = RECOVER_HELP)]
    Recover(RecoverArgs),
    /// Put load on a cluster, and check what it stores; this runs the program helix-workload
    #[command(disable_help_flag = true)]
    Workload {
        /// See `workload --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENT")]
        arguments: Vec<OsString>,
    },
    /// Print a script that completes commands in your shell
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write a manual page for each command
    Man {
        /// The folder for the pages, which must exist
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
enum AclsAction {
    #[command(flatten)]
    OfCluster(acls::AclsAction),
    /// Print the ACLs that clients have lacked since the node started, as arguments for kafka-acls
    Missing {
        /// The node's data directory [default: ./helix-data]
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
struct UserArgs {
    /// The user's name
    name: String,
    /// The SASL mechanism. A user needs one line for each mechanism
    #[arg(long, value_name = "SCRAM-SHA-256|SCRAM-SHA-512", default_value = "SCRAM-SHA-512", value_parser = scram_hash)]
    mechanism: ScramHash,
}

const RECOVER_HELP: &str = "\
Shows which Raft groups (partitions and the metadata) of a running node are offline because they have no \
leader. After a power loss, too many voters may be recovering for a normal election. Then every voter has to \
respond, so a Raft group that has permanently lost a voter stays offline. So does one that has lost most of \
its disks.

--force runs an unclean leader election: a simple majority of the voters elects the leader, recovering \
voters included. If most disks of a Raft group were replaced, this node's replica continues alone; the nodes \
of all replicas must be running for that.

WARNING: Records that only the missing disks hold are LOST, even if they were acknowledged. Use --force on \
the node with the most complete log (compare the last term, then the last index, that each node shows). If \
another running replica holds more, nothing happens.

If no running node has any record of a partition, --force --topic restarts the partition empty. --all never \
does that.

Run the command as the node's user, or as root, and name the node by its data directory. Without --data-dir \
and --http, it asks the node of ./helix-data (or HELIX_DATA_DIR) if that is running, otherwise the one at \
127.0.0.1:9644.

Exit code: 0 if every selected Raft group has a leader in the end, 1 otherwise. --all counts only those with \
a replica on this node.";

#[derive(Debug, Args)]
struct RecoverArgs {
    /// Force an unclean leader election. Records that only the missing disks hold are lost
    #[arg(long)]
    force: bool,
    /// The node's data directory
    #[arg(long, value_name = "DIR", conflicts_with = "http")]
    data_dir: Option<PathBuf>,
    /// The node's HTTP address, which must be a loopback address
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Only partitions of this topic
    #[arg(long, value_name = "NAME", conflicts_with_all = ["all", "metadata"])]
    topic: Option<String>,
    /// Only this partition of the topic
    #[arg(long, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// All partitions of the node, and the metadata; the default without --force
    #[arg(long, conflicts_with = "metadata")]
    all: bool,
    /// Only the cluster's metadata
    #[arg(long)]
    metadata: bool,
}

impl RecoverArgs {
    fn into_command(self, default_data_dir: PathBuf) -> Result<Command, CliError> {
        let Self { force, data_dir, http, topic, partition, all, metadata } = self;
        let groups = match topic {
            Some(name) => Selection::Topic { name, partition },
            None if metadata => Selection::Metadata,
            None if all || !force => Selection::All,
            None => {
                let missing = "--force needs one of --topic, --metadata and --all";
                let error = Cli::command().error(ErrorKind::MissingRequiredArgument, missing);
                return Err(CliError::Usage(error));
            }
        };
        let nodes = match (data_dir, http) {
            (Some(data_dir), _) => vec![NodeAddress::DataDir(data_dir)],
            (None, Some(http)) => vec![NodeAddress::Http(http.parse().map_err(|error| {
                Cli::command().error(ErrorKind::ValueValidation, format!("--http: {error}"))
            })?)],
            (None, None) => usual_addresses(default_data_dir).into(),
        };
        Ok(Command::Recover { nodes, request: RecoverRequest { groups, force } })
    }
}

#[derive(Debug, Subcommand)]
enum WalAction {
    /// Print the records of the write-ahead log
    Dump {
        #[command(flatten)]
        log: WalArgs,
        /// One JSON object per record, for programs that compare logs
        #[arg(long)]
        json: bool,
    },
    /// Check the write-ahead log for corruption
    Verify(WalArgs),
}

#[derive(Debug, Args)]
struct WalArgs {
    /// The server's data directory
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

/// Reads the command line, which starts with the program's name, the environment, and the configuration file
/// that either may name.
///
/// # Errors
/// If the usage or the configuration is wrong, and if the user asks for help or the version.
pub fn parse(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    args: impl IntoIterator<Item = OsString>,
) -> Result<Command, CliError> {
    let mut command = help::with_headings(Cli::command());
    let mut matches = command.try_get_matches_from_mut(args)?;
    let cli = Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    let environment = environment
        .into_iter()
        .filter(|(name, _)| !name.to_str().is_some_and(|name| VARIABLES.contains(&name)));
    Ok(match cli.command {
        Some(Sub::Tool(tool)) => Command::Tool(Box::new(tool)),
        Some(Sub::Acls { connection, action: AclsAction::OfCluster(action) }) => {
            Command::Tool(Box::new(Tool::Acls(connection, action)))
        }
        Some(Sub::Doctor { run, json }) => {
            Command::Doctor { config: Box::new(run.gather(environment).resolve()?), json }
        }
        Some(Sub::Workload { arguments }) => Command::Workload(arguments),
        Some(Sub::Completions { shell }) => Command::Completions(shell),
        Some(Sub::Man { directory }) => Command::Manual(directory),
        Some(Sub::Wal { action: WalAction::Dump { log, json } }) => {
            Command::WalDump { data_dir: log.data_dir, json }
        }
        Some(Sub::Wal { action: WalAction::Verify(args) }) => Command::WalVerify { data_dir: args.data_dir },
        Some(Sub::User(args)) => Command::User { name: args.name, hash: args.mechanism },
        Some(Sub::Acls { connection, action: AclsAction::Missing { data_dir } }) => {
            if connection != ConnectionArgs::default() {
                let text = "acls missing asks one node through its --data-dir; it has no other flags";
                return Err(CliError::Usage(Cli::command().error(ErrorKind::ArgumentConflict, text)));
            }
            let data_dir = data_dir.unwrap_or_else(|| default_data_dir(environment));
            Command::MissingAcls { node: NodeAddress::DataDir(data_dir) }
        }
        Some(Sub::Recover(args)) => args.into_command(default_data_dir(environment))?,
        Some(Sub::Check(args)) => Command::Check(Box::new(args.gather(environment).resolve()?)),
        None => Command::Run(Box::new(cli.run.gather(environment).resolve()?)),
    })
}

/// A message without the users and passwords of the addresses in these arguments, or of any other.
#[must_use]
pub fn without_passwords(message: &str, args: impl IntoIterator<Item = OsString>) -> String {
    let hide = |message: String, arg: OsString| {
        let arg = arg.to_string_lossy();
        let value = arg.split_once('=').filter(|(flag, _)| flag.starts_with("--")).map_or(&*arg, |it| it.1);
        secrets::without_user_info_of(value, &message)
    };
    secrets::without_user_info(&args.into_iter().fold(message.to_owned(), hide)).into_owned()
}

/// The script that completes commands in a shell, also for `helix`, the short name that packages install.
#[must_use]
pub fn completions(shell: Shell) -> Vec<u8> {
    const NAME: &str = env!("CARGO_PKG_NAME");
    let generate = |name: &str| {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Cli::command(), name, &mut script);
        String::from_utf8_lossy(&script).into_owned()
    };
    let script = match shell {
        // With a hyphen in the program's name, clap's script finds no subcommand.
        Shell::Bash => generate("helix") + &format!("complete -F _helix -o bashdefault -o default {NAME}\n"),
        Shell::Zsh => generate(NAME)
            .replace(&format!("#compdef {NAME}"), &format!("#compdef {NAME} helix"))
            .replace(&format!("compdef _{NAME} {NAME}"), &format!("compdef _{NAME} {NAME} helix")),
        Shell::Fish => generate(NAME) + &format!("complete -c helix --wraps {NAME}\n"),
        _ => generate(NAME),
    };
    script.into_bytes()
}

/// Writes a manual page for each command into a folder.
///
/// # Errors
/// If a file can't be written.
pub fn write_manual(directory: &Path) -> io::Result<()> {
    clap_mangen::generate_to(Cli::command(), directory)
}

impl RunArgs {
    fn gather(self, environment: impl IntoIterator<Item = (OsString, OsString)>) -> Gathered {
        let mut gathered = Gathered::read(environment, self.config.as_deref());
        if self.dev || gathered.is_dev {
            gathered.dev_directory =
                Some(std::env::temp_dir().join(format!("helix-dev-{:016x}", Env::real().random_u64())));
        }
        for text in &self.set {
            gathered.add(parse_assignment(text));
        }
        let flags = [
            ("node-id", self.node_id),
            ("data-dir", self.data_dir),
            ("listen", self.listen),
            ("advertise", self.advertise),
            ("peer-listen", self.peer_listen),
            ("peer-advertise", self.peer_advertise),
            ("peers", self.peers),
            ("cluster-id", self.cluster_id),
            ("cluster-id-file", self.cluster_id_file),
            ("join", self.join.then(|| "true".to_owned())),
            ("http-listen", self.http_listen),
            ("rack", self.rack),
            ("write-durability", self.write_durability),
            ("replace-disk", self.replace_disk),
            ("log-level", self.log_level),
            ("log-format", self.log_format),
        ];
        for (flag, property, value) in [
            ("remote-store", tier::STORE, self.remote_store),
            ("registry-listen", REGISTRY_LISTEN, self.registry_listen),
        ] {
            if let Some(value) = value {
                gathered.add(Ok(Given { name: property.to_owned(), ..Given::by_flag(flag, value) }));
            }
        }
        for (name, value) in flags {
            if let Some(value) = value {
                gathered.add(Ok(Given::by_flag(name, value)));
            }
        }
        gathered
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::config::{HostPort, SETTINGS, WriteDurability};

    use super::*;

    fn parsed(line: &str) -> Result<Command, CliError> {
        parse([], line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
        for setting in SETTINGS {
            let known = Cli::command().get_arguments().any(|arg| arg.get_long() == Some(setting.name));
            assert!(known, "--{} has no flag", setting.name);
        }
    }

    #[test]
    fn help_lists_each_command_under_exactly_one_heading() {
        let mut command = Cli::command();
        command.build();
        let visible = || command.get_subcommands().filter(|sub| !sub.is_hide_set());
        for line in ["helix-server --help", "helix-server -h", "helix-server help"] {
            let text = parsed(line).expect_err("it prints help").to_string();
            let mut listed = Vec::new();
            for (heading, _) in help::HEADINGS {
                let (_, rest) = text.split_once(&format!("\n\n{heading}:\n")).expect("the heading");
                let rows = rest.lines().map_while(|row| row.trim().split_once(' '));
                listed.extend(rows.map(|(name, about)| (name, about.trim())));
            }
            assert_eq!(listed.len(), visible().count(), "{text}");
            for sub in visible() {
                let about = sub.get_about().expect("a description").to_string();
                assert!(listed.contains(&(sub.get_name(), about.as_str())), "{sub} is missing: {text}");
            }
            assert!(text.contains("--peer-advertise") && text.contains("HELIX_DATA_DIR"), "{text}");
        }
    }

    #[test]
    fn commands_keep_their_own_help_and_suggestions() {
        let text = |line| parsed(line).expect_err("it runs nothing").to_string();
        assert!(text("helix-server help topics").contains("delete-records"));
        assert!(text("helix-server topcis").contains("'topics'"));
    }

    #[test]
    fn no_arguments_run_a_server() {
        let Command::Run(config) = parsed("helix-server").expect("valid") else { panic!("it runs") };
        assert_eq!(config.usual_listener().listen.port, 9092);
    }

    #[test]
    fn flags_and_properties_are_read() {
        let line =
            "helix-server --node-id 3 --write-durability fsync --set num.partitions=4 --set helix.shards=2";
        let Command::Run(config) = parsed(line).expect("valid") else { panic!("it runs") };
        assert_eq!(config.node_id.get(), 3);
        assert_eq!(config.write_durability, WriteDurability::Fsync);
        assert_eq!((config.broker.num_partitions, config.broker.shards), (4, 2));
    }

    #[test]
    fn flags_override_the_environment_which_overrides_the_file() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), "rack = 'file'\nnum.partitions = 2\nhelix.shards = 2\n")
            .expect("writing it");
        let environment = [
            ("HELIX_CONFIG".into(), file.path().into()),
            ("HELIX_RACK".into(), "environment".into()),
            ("HELIX_NUM_PARTITIONS".into(), "3".into()),
        ];
        let line = ["helix-server", "check", "--set", "num.partitions=4"].map(OsString::from);
        let Ok(Command::Check(config)) = parse(environment, line) else { panic!("it checks") };
        assert_eq!(config.rack.as_deref(), Some("environment"));
        assert_eq!((config.broker.num_partitions, config.broker.shards), (4, 2));
    }

    #[test]
    fn the_log_can_be_inspected() {
        let data_dir = PathBuf::from("d");
        let dump = parsed("helix-server wal dump --data-dir d").expect("valid");
        assert_eq!(dump, Command::WalDump { data_dir: data_dir.clone(), json: false });
        let dump = parsed("helix-server wal dump --data-dir d --json").expect("valid");
        assert_eq!(dump, Command::WalDump { data_dir: data_dir.clone(), json: true });
        let verify = parsed("helix-server wal verify --data-dir d").expect("valid");
        assert_eq!(verify, Command::WalVerify { data_dir });
    }

    #[test]
    fn force_requires_a_selection_of_groups() {
        let request = |line: &str| match parsed(line) {
            Ok(Command::Recover { request, .. }) => request,
            other => panic!("{other:?}"),
        };
        let all = RecoverRequest { groups: Selection::All, force: false };
        assert_eq!(request("helix-server recover"), all);
        assert_eq!(request("helix-server recover --force --all"), RecoverRequest { force: true, ..all });
        let one = Selection::Topic { name: "t".to_owned(), partition: Some(3) };
        let forced = "helix-server recover --force --topic t --partition 3";
        assert_eq!(request(forced), RecoverRequest { groups: one, force: true });
        assert_eq!(request("helix-server recover --metadata").groups, Selection::Metadata);
        for refused in [
            "helix-server recover --force",
            "helix-server recover --partition 3",
            "helix-server recover --all --metadata",
            "helix-server recover --http nowhere",
        ] {
            assert!(parsed(refused).is_err(), "{refused}");
        }
    }

    #[test]
    fn a_node_is_named_by_its_data_directory_or_its_address() {
        let nodes = |environment: &[(&str, &str)], more: &[&str]| {
            let environment = environment.iter().map(|(name, value)| (name.into(), value.into()));
            let line = ["helix-server", "recover"].iter().chain(more).map(OsString::from);
            match parse(environment, line) {
                Ok(Command::Recover { nodes, .. }) => nodes,
                other => panic!("{other:?}"),
            }
        };
        let data_dir = |directory: &str| NodeAddress::DataDir(directory.into());
        let http = |host, port| NodeAddress::Http(HostPort::new(host, port));
        assert_eq!(nodes(&[], &["--data-dir", "d"]), [data_dir("d")]);
        assert_eq!(nodes(&[("HELIX_DATA_DIR", "/data")], &["--http", "localhost:1"]), [http("localhost", 1)]);
        assert_eq!(nodes(&[], &[]), [data_dir("./helix-data"), http("127.0.0.1", 9644)]);
        assert_eq!(nodes(&[("HELIX_DATA_DIR", "/data")], &[])[0], data_dir("/data"));
        assert!(parsed("helix-server recover --data-dir d --http localhost:1").is_err());
    }

    #[test]
    fn wrong_usage_is_explained() {
        let error = |line| parsed(line).expect_err("refused").to_string();
        assert!(error("helix-server --node-di 3").contains("--node-id"));
        assert!(error("helix-server --set num.partitions").contains("name=value"));
        assert!(error("helix-server --node-id -1").contains("is not a node id"));
        assert!(error("helix-server --version").contains(env!("CARGO_PKG_VERSION")));
    }
}
