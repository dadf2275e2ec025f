//! Runs `tests/s3-server`, the S3 server for tests, as a child process.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// An S3 server that serves the subdirectories of a directory as buckets. It is killed when this value is dropped.
pub(crate) struct S3Server {
    child: Child,
    address: String,
}

impl S3Server {
    /// Starts the server and waits until it prints its address.
    pub(crate) fn start(directory: &Path) -> S3Server {
        let mut command = Command::new(binary());
        command.arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the S3 server runs");
        let mut address = String::new();
        let mut stdout = BufReader::new(child.stdout.take().expect("piped"));
        stdout.read_line(&mut address).expect("its address");
        std::thread::spawn(move || std::io::copy(&mut stdout, &mut std::io::sink()));
        S3Server { child, address: address.trim().to_owned() }
    }

    /// Injects a fault: `refuse MILLISECONDS` or `lose COUNT`, as described in `tests/s3-server`.
    pub(crate) fn tell(&mut self, trouble: &str) {
        let stdin = self.child.stdin.as_mut().expect("piped");
        writeln!(stdin, "{trouble}").expect("told");
    }

    /// The URL at which the server listens.
    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The options for a Quiver server that stores its segments under `url`.
    pub(crate) fn options<'a>(endpoint: &'a str, url: &'a str) -> [(&'a str, &'a str); 6] {
        [
            ("--object-store", url),
            ("env:AWS_ENDPOINT", endpoint),
            ("env:AWS_ALLOW_HTTP", "true"),
            ("env:AWS_ACCESS_KEY_ID", "test"),
            ("env:AWS_SECRET_ACCESS_KEY", "testtest"),
            ("env:AWS_REGION", "us-east-1"),
        ]
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The path of the S3 server's binary: `QUIVER_S3_SERVER`, or else `s3-server` next to the `quiver` binary.
fn binary() -> PathBuf {
    let beside = || Path::new(env!("CARGO_BIN_EXE_quiver")).with_file_name("s3-server");
    let path = std::env::var_os("QUIVER_S3_SERVER").map_or_else(beside, PathBuf::from);
    assert!(path.exists(), "{} is missing: run `cargo build --workspace`", path.display());
    path
}
