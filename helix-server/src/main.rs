//! The `helix-server` program.

use std::io::{BufWriter, IsTerminal, StdoutLock, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use helix_platform::config::{ServerConfig, effective};
use helix_platform::durable::layout::WAL_DIRECTORY;
use helix_platform::durable::log_dirs::secondary;
use helix_platform::durable::private;
use helix_platform::env::{Env, open_files};
use helix_platform::ops::reports::{force_election, missing_acls};
use helix_platform::ops::{logging, metrics};
use helix_platform::security::login::scram::{DEFAULT_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users;
use helix_platform::watch;
use helix_server::cli::{self, CliError, Command};
use helix_server::{doctor, node};
use helix_tools::commands::failure::Failure;
use helix_tools::commands::input::password;
use helix_tools::commands::workload;
use helix_wal::disk::RealDisk;
use helix_wal::inspect::{self, DumpOptions, VerifyReport};
use tokio::signal::unix::{SignalKind, signal};

mod allocator;
mod program_pages;

fn main() -> ExitCode {
    allocator::avoid_huge_pages();
    match cli::parse(std::env::vars_os(), std::env::args_os()) {
        Ok(Command::Run(config)) => run(*config),
        Ok(Command::Check(config)) => match check(&config) {
            Ok(warnings) => print_config(&config.for_machine(Env::real().memory_bytes()), &warnings),
            Err(error) => fail(&*error),
        },
        Ok(Command::WalDump { data_dir, json: false }) => inspect_log(&data_dir, Inspection::Dump),
        Ok(Command::WalDump { data_dir, json: true }) => inspect_log(&data_dir, Inspection::DumpJson),
        Ok(Command::WalVerify { data_dir }) => inspect_log(&data_dir, Inspection::Verify),
        Ok(Command::User { name, hash }) => print_user(&name, hash),
        Ok(Command::MissingAcls { node }) => match missing_acls::run(&node, &mut std::io::stdout().lock()) {
            Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => fail(&error),
            _ => ExitCode::SUCCESS,
        },
        Ok(Command::Recover { nodes, request }) => {
            match force_election::run(&nodes, &request, &mut std::io::stdout().lock()) {
                Ok(true) => ExitCode::SUCCESS,
                Ok(false) => ExitCode::FAILURE,
                Err(error) => fail(&error),
            }
        }
        Ok(Command::Tool(tool)) => finish(tool.run().map(|()| true)),
        Ok(Command::Doctor { config, json }) => finish(doctor::run(&config, json)),
        Ok(Command::Workload(arguments)) => fail(&workload::replace_process(&arguments)),
        Ok(Command::Completions(shell)) => finish(
            std::io::stdout().write_all(&cli::completions(shell)).map(|()| true).map_err(Failure::from),
        ),
        Ok(Command::Manual(directory)) => match cli::write_manual(&directory) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                let text = format!("can't write to {}: {error}", directory.display());
                fail(&std::io::Error::new(error.kind(), text))
            }
        },
        Err(CliError::Usage(usage)) => exit_with_usage(&usage),
        Err(CliError::Config(error)) => fail(&error),
    }
}

/// The parser's errors quote the argument, which may be an address with a password.
fn exit_with_usage(usage: &clap::Error) -> ! {
    let text = usage.to_string();
    let hidden = cli::without_passwords(&text, std::env::args_os());
    if hidden == text || !usage.use_stderr() {
        usage.exit();
    }
    let _written = write!(std::io::stderr(), "{hidden}");
    std::process::exit(usage.exit_code())
}

fn fail(error: &dyn std::error::Error) -> ExitCode {
    let error = cli::without_passwords(&error.to_string(), std::env::args_os());
    // If stderr is closed, the exit status still reports the failure.
    // An error may quote a name that a client has chosen, which must not control the terminal.
    let error = error.replace(|it: char| it.is_control() && !matches!(it, '\n' | '\t'), "?");
    let _written = writeln!(std::io::stderr(), "helix-server: {error}");
    ExitCode::FAILURE
}

/// The exit code of a command that has written its result. It succeeds if the reader wants no more, like
/// `head`.
fn finish(result: Result<bool, Failure>) -> ExitCode {
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(Failure::Output(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn run(config: ServerConfig) -> ExitCode {
    private::close_new_files();
    let config = config.for_machine(Env::real().memory_bytes());
    let log = logging::start(&config);
    logging::announce(&config, env!("BUILT_FROM"));
    match open_files::raise_limit() {
        Ok(limit) => tracing::info!(limit, "open files and sockets"),
        Err(error) => tracing::warn!(
            %error, limit = open_files::limit(),
            "cannot raise the limit of open files; set a higher soft limit (ulimit -n) if this node has many clients"
        ),
    }
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().thread_name("helix").on_thread_park(allocator::return_own_memory_if_idle);
    let runtime = match builder.build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error),
    };
    let result = runtime.block_on(async {
        // A node for tests ends with its terminal. Under nohup it has none.
        let ends_on_hangup =
            config.is_dev() && (std::io::stdin().is_terminal() || std::io::stderr().is_terminal());
        if !ends_on_hangup {
            ignore_hangups()?;
        }
        tokio::task::spawn_blocking(lock_program);
        metrics::watch_pauses()?;
        allocator::watch(config.broker.memory().kept_bytes)?;
        let stop = stop_on_signal(ends_on_hangup)?;
        let env = Env::real().with_event_loop(allocator::return_own_memory_if_idle)?;
        node::run(env, config, stop).await.map_err(std::io::Error::other)
    });
    // Threads that wait for a stalled disk never end.
    runtime.shutdown_timeout(std::time::Duration::from_secs(2));
    // The reason for a failure comes after all messages.
    drop(log);
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn lock_program() {
    if let Err(error) = program_pages::lock() {
        tracing::info!(
            %error,
            "cannot lock the program in memory; if it shares a disk with the log, avoid pauses with \
             LimitMEMLOCK=64M (systemd) or --ulimit memlock=67108864 (containers)"
        );
    }
}

/// Prints the line of a user for the users file. The first line of standard input is the password.
fn print_user(name: &str, hash: ScramHash) -> ExitCode {
    let password = match password::ask_new(name) {
        Ok(password) => password,
        Err(error) => return fail(&error),
    };
    if password.is_empty() || name.is_empty() || name.contains(char::is_control) {
        let text = "a user needs a name and a password: write the password to standard input";
        return fail(&std::io::Error::new(std::io::ErrorKind::InvalidInput, text));
    }
    let credential = ScramCredential::new(hash, &password, DEFAULT_ITERATIONS);
    match writeln!(std::io::stdout(), "{}", users::line(name, &credential)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

/// Finds what would keep a node from starting or from using its store. Returns warnings.
fn check(config: &ServerConfig) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let mut warnings = node::check_files(&Env::real(), config)?;
    warnings.extend(node::check_last_start(config)?);
    node::check_directory(config)?;
    node::check_store(&Env::real(), config)?;
    Ok(warnings)
}

/// Prints every value in force with its source, then the notes for the operator.
fn print_config(config: &ServerConfig, warnings: &[String]) -> ExitCode {
    let values: Vec<_> = effective(&config.clone().for_new_cluster())
        .into_iter()
        .map(|entry| {
            let assignment = format!("{} = {}", entry.name, entry.value.as_deref().unwrap_or("(not set)"));
            (assignment, entry.place.unwrap_or_else(|| "default".to_owned()))
        })
        .collect();
    let width =
        values.iter().map(|(assignment, _)| assignment.chars().count()).max().unwrap_or_default().min(60);
    let mut text = String::new();
    for (assignment, place) in values {
        text += &format!("{assignment:width$}  # {place}\n");
    }
    for note in &config.provenance.notes {
        text += &format!("{}: {}\n", if note.is_warning { "warning" } else { "note" }, note.text);
    }
    for warning in warnings {
        text += &format!("warning: {warning}\n");
    }
    text += "The configuration is valid.\n";
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

/// Keeps the node running on SIGHUP. A closed terminal sends it, and so do tools that want a program to
/// reload its configuration.
fn ignore_hangups() -> std::io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            tracing::info!(
                "SIGHUP ignored: changed certificates and users are in force after ten seconds, and other changes need a restart"
            );
        }
    });
    Ok(())
}

/// Becomes true when the process is told to stop: by SIGTERM, or by SIGINT from a terminal. Each further
/// SIGINT sends the value again, which ends the wait for the node's turn.
fn stop_on_signal(ends_on_hangup: bool) -> std::io::Result<watch::Receiver<bool>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let (sender, receiver) = watch::channel(false);
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = hangup.recv(), if ends_on_hangup => {}
        }
        // Receivers can read the value only while the sender exists.
        loop {
            sender.send_replace(true);
            tokio::select! {
                biased;
                () = sender.closed() => return,
                Some(()) = interrupt.recv() => {}
            }
        }
    });
    Ok(receiver)
}

#[derive(Clone, Copy)]
enum Inspection {
    Dump,
    DumpJson,
    Verify,
}

/// Opens the log of a data directory. Creates neither of them.
fn existing_log(data_dir: &Path) -> std::io::Result<RealDisk> {
    let log = data_dir.join(WAL_DIRECTORY);
    let missing = match (data_dir.is_dir(), log.is_dir()) {
        (false, _) => "no such directory",
        (_, false) => "no write-ahead log found; give the --data-dir of a server",
        _ => return RealDisk::new(log),
    };
    Err(std::io::Error::new(std::io::ErrorKind::NotFound, format!("{}: {missing}", data_dir.display())))
}

fn inspect_log(data_dir: &Path, inspection: Inspection) -> ExitCode {
    let disk = match existing_log(data_dir) {
        Ok(disk) => Arc::new(disk),
        Err(error) => return fail(&error),
    };
    let mut out = BufWriter::new(std::io::stdout().lock());
    let printed = |result: std::io::Result<()>, mut out: BufWriter<StdoutLock<'_>>| match result
        .and_then(|()| out.flush())
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    };
    match inspection {
        Inspection::Dump => printed(inspect::dump(&*disk, DumpOptions::default(), &mut out), out),
        Inspection::DumpJson => printed(inspect::dump_json(&*disk, &mut out), out),
        Inspection::Verify => match verify_all(data_dir, &disk) {
            Ok((report, unread_dirs)) => show(&report, unread_dirs, &mut out),
            Err(error) => fail(&error),
        },
    }
}

/// With the other log directories of its node. Also counts those that can't be verified.
fn verify_all(data_dir: &Path, log: &RealDisk) -> std::io::Result<(VerifyReport, usize)> {
    let (mut all, mut unread_dirs, directory) = (verify(data_dir, log)?, 0, RealDisk::new(data_dir)?);
    if secondary::is_secondary(&directory) {
        all.notes
            .push("this is only a secondary log directory; to verify all, give the primary one".to_owned());
    }
    for (path, problem) in secondary::survey(&directory) {
        let named = |text: String| format!("{}: {text}", path.display());
        let verified =
            || existing_log(&path).and_then(|log| verify(&path, &log)).map_err(|error| error.to_string());
        match problem.map_or_else(verified, Err) {
            Ok(VerifyReport { segments, frames, bytes, problems, notes }) => {
                (all.segments, all.frames, all.bytes) =
                    (all.segments + segments, all.frames + frames, all.bytes + bytes);
                all.notes.extend([format!("{segments} of the segments")].into_iter().chain(notes).map(named));
                all.problems.extend(problems.into_iter().map(named));
            }
            Err(problem) => {
                all.problems.push(named(problem));
                unread_dirs += 1;
            }
        }
    }
    Ok((all, unread_dirs))
}

fn verify(data_dir: &Path, log: &RealDisk) -> std::io::Result<VerifyReport> {
    let mut report = inspect::verify(log)?;
    let loss = helix_platform::durable::inventory::find_loss(&RealDisk::new(data_dir)?, log)?;
    report.problems.extend(loss.map(|loss| loss.to_string()));
    Ok(report)
}

fn show(report: &VerifyReport, unread_dirs: usize, out: &mut dyn Write) -> ExitCode {
    let VerifyReport { segments, frames, bytes, problems, notes } = report;
    let mut text = format!("{segments} segment(s), {frames} record(s), {bytes} bytes\n");
    for note in notes {
        text += &format!("note: {note}\n");
    }
    for problem in problems {
        text += &format!("problem: {problem}\n");
    }
    if problems.len() > unread_dirs {
        text += "note: for what to do, see \"Corrupt records\" in the manual\n";
    }
    text += if problems.is_empty() {
        "the write-ahead log is whole\n"
    } else if problems.len() == unread_dirs {
        "not all log directories could be verified: check their mounts\n"
    } else {
        "the write-ahead log is damaged\n"
    };
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) if problems.is_empty() => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
        Err(error) => fail(&error),
    }
}
