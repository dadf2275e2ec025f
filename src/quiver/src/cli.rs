//! Defines the commands and their arguments, and runs the selected command.

use crate::config::{Config, Options};
use crate::server::{self, Server};
use crate::{allocator, backup, client, demo, export, load, nodes, reload, signals, stateless};
use clap::{Args, Parser, Subcommand};
use quiver_base::{Error, Result, SqlState};
use std::os::unix::process::CommandExt;

/// A vector database that speaks PostgreSQL.
#[derive(Debug, Parser)]
#[command(name = "quiver", version, about, max_term_width = 100)]
#[command(
    after_help = "Start with `quiver demo`, then connect with any PostgreSQL client:\n  psql -h 127.0.0.1 -p 5433 quiver"
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a server. An empty data directory is initialized automatically.
    Start(Options),
    /// Start a server, load a sample of real embeddings through a PostgreSQL connection, search it, and go on serving.
    Demo(Options),
    /// Make a data directory the only node of a new cluster after a majority of the nodes is permanently lost. Its server must be stopped.
    /// Changes that had not reached this node are lost.
    Recover(Recovery),
    /// Make a backup of a running server, or of its cluster, without interrupting it.
    Backup(backup::Backup),
    /// List the backups in a directory or a bucket. No server is needed.
    Backups(backup::Backups),
    /// Restore a backup into a new data directory. Start a server on it, and other nodes on empty directories with --join.
    Restore(Box<backup::Restore>),
    /// Load Parquet, Arrow, JSON Lines, CSV or NumPy files into a table of a running server. The table is created if it does not exist.
    Load(Box<load::Load>),
    /// Write a table or the result of a query to a Parquet, Arrow, JSON Lines, CSV or NumPy file.
    Export(export::Export),
    /// List the nodes of a running server's cluster.
    Nodes(client::Address),
}

/// How to go on without the other nodes.
#[derive(Debug, Args)]
struct Recovery {
    #[command(flatten)]
    options: Options,
    /// Go on without the objects that this node lacks: the rows in them are lost
    #[arg(long)]
    accept_missing: bool,
    /// Fill an empty data directory from the --object-store, after all data directories are lost
    #[arg(long)]
    from_bucket: bool,
}

/// The operation to run on a data directory.
enum Task {
    Serve,
    Demo,
    Recover { accept_missing: bool, from_bucket: bool },
    Restore(Box<backup::Restore>),
}

/// The number of runtime threads for the tasks that statements spawn. There are more threads than CPUs, so that long CPU-bound
/// queries do not block other queries: the operating system's scheduler shares the CPUs among them.
fn workers() -> usize {
    let cpus = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
    cpus * 2 + 2
}

/// Runs a command until it is done or the process is told to stop.
pub(crate) fn run(cli: Cli) -> Result<()> {
    let (options, task) = match cli.command {
        Command::Backup(backup) => return backup::back_up(&backup),
        Command::Backups(backups) => return backup::list(&backups),
        Command::Restore(restore) => (restore.options.clone(), Task::Restore(restore)),
        Command::Load(load) => return load::run(&load),
        Command::Export(export) => return export::run(&export),
        Command::Nodes(address) => return nodes::print(&address),
        Command::Start(options) => (options, Task::Serve),
        Command::Demo(options) => (options, Task::Demo),
        Command::Recover(Recovery { options, accept_missing, from_bucket }) => {
            (options, Task::Recover { accept_missing, from_bucket })
        }
    };
    let config = Config::load(options.clone())?;
    if config.worker_role.is_some() && !matches!(task, Task::Serve) {
        return Err(Error::new(
            SqlState::CONFIG_FILE_ERROR,
            "a query node or data node can only be run with \"quiver start\"",
        ));
    }
    let set_filter = reload::install_logging(&config.log, config.log_format)?;
    allocator::trim_in_background(config.memory_limit_bytes)?;
    #[cfg(target_os = "linux")]
    crate::code_pages::request_in_background();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("quiver")
        .thread_stack_size(quiver_base::STACK_BYTES)
        .worker_threads(workers())
        // Tokio's default of 512 remains for file access and other blocking work.
        .max_blocking_threads(512 + quiver_sql::BLOCKING_CALLS_MAX)
        .build()
        .map_err(|cause| Error::io("cannot start threads", cause))?;
    match &task {
        Task::Recover { accept_missing, from_bucket } => {
            return runtime.block_on(server::recover(&config, *accept_missing, *from_bucket));
        }
        Task::Restore(restore) => return runtime.block_on(backup::restore(restore, &config)),
        Task::Serve | Task::Demo => {}
    }
    let signals = signals::listen()?;
    let ended = runtime.block_on(async {
        if let Some(role) = config.worker_role {
            return tokio::select! {
                failed = stateless::serve(&config, role) => failed,
                // Nothing is lost, because replicas send the interrupted searches and jobs to other nodes.
                () = signals.stop.cancelled() => Ok(()),
            };
        }
        let server = tokio::select! {
            server = Server::open(&config) => server?,
            // Stopping abruptly is safe here, because no client has been served yet.
            () = signals.stop.cancelled() => return Ok(()),
        };
        tokio::spawn(reload::on_signal(signals.reload.clone(), options, set_filter, server.reload()));
        let (address, console) = (server.postgres_address(), server.console_address());
        let demo = matches!(task, Task::Demo).then(|| tokio::spawn(demo::run(address, console)));
        server.serve(signals.clone(), demo).await
    });
    // Do not wait for CPU-bound statements: every acknowledged write is already in the log.
    // The runtime is not shut down either. That would detach threads as they exit, and glibc's pthread_detach can then read a
    // stack that has been unmapped.
    std::mem::forget(runtime);
    match ended {
        Err(error) if error.state() == SqlState::SNAPSHOT_TOO_OLD => Err(start_again(&error)),
        ended => ended,
    }
}

/// Replaces the process with a fresh one after the data directory has turned out to be an outdated copy. The next start
/// resynchronizes the node, and no state of this process may remain. Returns only if the restart fails.
fn start_again(cause: &Error) -> Error {
    eprintln!("quiver: restarting to resynchronize with the cluster: {cause}");
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return Error::io("cannot restart the server", error),
    };
    Error::io(
        "cannot restart the server",
        std::process::Command::new(program).args(std::env::args_os().skip(1)).exec(),
    )
}
