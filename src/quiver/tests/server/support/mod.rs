//! Shared support for the server tests: runs the real binary as a child process with its own data directory, connects to it,
//! and provides the seed and the length of the test run.

pub(crate) mod raw;
pub(crate) mod s3;
pub(crate) mod topology;

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tokio_postgres::{Client, NoTls};

/// How long a test waits for something that must happen. Only a failing test waits this long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until a condition holds, and panics with `what` if it never does.
pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds().await {
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The seed of a randomized test: `QUIVER_SEED`, which `scripts/test long` chooses, or else 1. A failing test prints it.
pub(crate) fn seed() -> u64 {
    let seed = std::env::var("QUIVER_SEED").map_or(1, |seed| seed.parse().expect("QUIVER_SEED is a number"));
    println!("QUIVER_SEED={seed}");
    seed
}

/// Returns `long` in a long run (`QUIVER_LONG=1`), and `usual` otherwise.
pub(crate) fn sized(usual: usize, long: usize) -> usize {
    if std::env::var("QUIVER_LONG").is_ok_and(|it| it == "1") { long } else { usual }
}

/// How many times a test kills its server. `QUIVER_KILLS` overrides both counts.
pub(crate) fn kills(usual: usize, long: usize) -> usize {
    std::env::var("QUIVER_KILLS")
        .map_or(sized(usual, long), |it| it.parse().expect("QUIVER_KILLS is a number"))
}

/// A `quiver start` child process. It is killed when this value is dropped.
pub(crate) struct TestServer {
    child: Child,
    address: SocketAddr,
    http: SocketAddr,
    dir: PathBuf,
    _temp: Option<tempfile::TempDir>,
}

impl TestServer {
    /// Starts a server in an empty temporary directory.
    pub(crate) fn start() -> TestServer {
        TestServer::start_with(&[])
    }

    /// Starts a server in an empty temporary directory, with additional options.
    pub(crate) fn start_with(options: &[(&str, &str)]) -> TestServer {
        let temp = tempfile::tempdir().expect("temp dir");
        let mut server = TestServer::start_on(temp.path(), options);
        server._temp = Some(temp);
        server
    }

    /// Starts a server in the given directory, with additional options.
    pub(crate) fn start_on(dir: &Path, options: &[(&str, &str)]) -> TestServer {
        TestServer::try_start(dir, options)
            .unwrap_or_else(|error| panic!("the server did not start: {error}"))
    }

    /// Like `start_on`, but returns the server's output as an error if the server does not become ready.
    pub(crate) fn try_start(dir: &Path, options: &[(&str, &str)]) -> Result<TestServer, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quiver"));
        command.arg("start").arg("--data-dir").arg(dir.join("data"));
        command.args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        for (name, value) in options {
            match name.strip_prefix("env:") {
                Some(variable) => command.env(variable, value),
                None => command.arg(name).arg(value),
            };
        }
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the quiver binary runs");
        let mut line = String::new();
        let mut stdout = BufReader::new(child.stdout.take().expect("piped"));
        stdout.read_line(&mut line).expect("standard output");
        let mut stderr = child.stderr.take().expect("piped");
        let Some((address, http)) = parse_ready(&line) else {
            let mut text = String::new();
            stderr.read_to_string(&mut text).expect("standard error");
            child.wait().expect("it ended");
            return Err(format!("{line}{text}"));
        };
        // Keep reading both pipes so that the server never blocks on a full one. Its standard error is forwarded to the test's.
        std::thread::spawn(move || std::io::copy(&mut stdout, &mut std::io::sink()));
        std::thread::spawn(move || std::io::copy(&mut stderr, &mut std::io::stderr()));
        Ok(TestServer { child, address, http, dir: dir.to_owned(), _temp: None })
    }

    /// The address that PostgreSQL clients connect to.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The HTTP address, which serves `/metrics`.
    pub(crate) fn http(&self) -> SocketAddr {
        self.http
    }

    /// Connects to the database `quiver` as the role `quiver`.
    pub(crate) async fn connect(&self) -> Client {
        try_connect(self.address).await.expect("a connection")
    }

    /// Kills the server with SIGKILL.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("it ended");
    }

    /// Kills the server with SIGKILL and starts a new one in the same directory.
    pub(crate) fn crash_and_restart(mut self, options: &[(&str, &str)]) -> TestServer {
        self.child.kill().expect("killed");
        self.child.wait().expect("it ended");
        let temp = self._temp.take();
        let dir = self.dir.clone();
        drop(self);
        let mut server = TestServer::start_on(&dir, options);
        server._temp = temp;
        server
    }

    /// Sends SIGTERM, and returns the server's exit code and the time it took to stop.
    pub(crate) fn terminate(&mut self) -> (Option<i32>, Duration) {
        let started = Instant::now();
        let pid = i32::try_from(self.child.id()).expect("a pid");
        // SAFETY: this only sends a signal. The child has not been waited for, so the pid is still its own.
        unsafe { libc::kill(pid, libc::SIGTERM) };
        let status = self.child.wait().expect("it ended");
        (status.code(), started.elapsed())
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Connects to the database `quiver` as the role `quiver`, or returns the connection error.
pub(crate) async fn try_connect(address: SocketAddr) -> Result<Client, tokio_postgres::Error> {
    let mut config = tokio_postgres::Config::new();
    config.host(address.ip().to_string()).port(address.port()).user("quiver").dbname("quiver");
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn parse_ready(line: &str) -> Option<(SocketAddr, SocketAddr)> {
    let rest = line.trim().strip_prefix("quiver is ready: ")?;
    let rest = rest.strip_prefix("postgres ").or_else(|| rest.strip_prefix("query node "))?;
    let (postgres, http) = rest.split_once(", http ")?;
    Some((postgres.parse().ok()?, http.parse().ok()?))
}

/// The root of the repository, relative to the directory in which cargo runs tests. A compiled-in path could point to another
/// checkout if two checkouts share a target directory.
pub(crate) const CHECKOUT: &str = "../..";

/// Runs `sql` in psql, and returns the rows or the error that psql prints.
pub(crate) fn psql(server: &TestServer, options: &str, password: &str, sql: &str) -> Result<String, String> {
    let port = server.address().port();
    let output = Command::new("psql")
        .args(["--no-psqlrc", "--no-password", "-XqAt", "-v", "VERBOSITY=verbose", "-c", sql])
        .arg(format!("host=localhost hostaddr=127.0.0.1 port={port} {options}"))
        .env("PGPASSWORD", password)
        .output()
        .expect("psql runs");
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

/// Runs a statement and returns its rows as text, as psql would show them.
pub(crate) async fn rows(client: &Client, sql: &str) -> Vec<Vec<Option<String>>> {
    let messages = client.simple_query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let row = |message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => {
            Some((0..row.len()).map(|i| row.get(i).map(str::to_owned)).collect())
        }
        _ => None,
    };
    messages.into_iter().filter_map(row).collect()
}

/// Runs a statement and returns the first value of its first row. NULL becomes an empty string.
pub(crate) async fn value(client: &Client, sql: &str) -> String {
    rows(client, sql).await[0][0].clone().unwrap_or_default()
}
