//! Handles signals, and enforces the deadline for shutdown. This runs on its own thread, because CPU-bound statements may keep
//! every thread of the server's runtime busy, which also stalls its timers.

use quiver_base::{Error, Result};
use std::io::Write;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long an orderly shutdown may take. Another node becomes the leader, statements get 30 seconds, and a checkpoint is
/// written.
const END_MAX: Duration = Duration::from_secs(90);
/// How long an orderly shutdown may take once it does not wait for statements.
const HURRIED_END_MAX: Duration = Duration::from_secs(30);

/// The requests that signals have made of the process.
#[derive(Clone, Debug)]
pub(crate) struct Signals {
    /// Requests a shutdown. It is triggered by SIGTERM or SIGINT, or when the node can no longer take part in its cluster.
    pub(crate) stop: CancellationToken,
    /// Requests that the shutdown not wait for running statements. It is triggered by a second stop signal.
    pub(crate) hurry: CancellationToken,
    /// The number of SIGHUP signals so far. Each requests a reload of the configuration.
    pub(crate) reload: watch::Receiver<u64>,
}

struct Listener {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

/// Starts the thread that listens for signals until the process ends.
pub(crate) fn listen() -> Result<Signals> {
    let cannot = |cause| Error::io("cannot listen for signals", cause);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(cannot)?;
    let listener = {
        let _entered = runtime.enter();
        Listener {
            terminate: signal(SignalKind::terminate()).map_err(cannot)?,
            interrupt: signal(SignalKind::interrupt()).map_err(cannot)?,
            hang_up: signal(SignalKind::hangup()).map_err(cannot)?,
        }
    };
    let (asks, reload) = watch::channel(0);
    let signals = Signals { stop: CancellationToken::new(), hurry: CancellationToken::new(), reload };
    let (stop, hurry) = (signals.stop.clone(), signals.hurry.clone());
    let run = move || runtime.block_on(listener.run(&stop, &hurry, &asks));
    std::thread::Builder::new().name("quiver-signals".to_owned()).spawn(run).map_err(cannot)?;
    Ok(signals)
}

impl Listener {
    async fn run(mut self, stop: &CancellationToken, hurry: &CancellationToken, asks: &watch::Sender<u64>) {
        let (mut deadline, mut code) = (None, 0);
        loop {
            tokio::select! {
                _ = self.terminate.recv() => self.end(stop, hurry, &mut deadline),
                _ = self.interrupt.recv() => self.end(stop, hurry, &mut deadline),
                _ = self.hang_up.recv() => asks.send_modify(|count| *count += 1),
                // The node has failed, and the process's supervisor should restart it.
                () = stop.cancelled(), if deadline.is_none() => {
                    (deadline, code) = (Some(Instant::now() + END_MAX), 1);
                }
                () = at(deadline) => end_now("the server did not stop in time", code),
            }
        }
    }

    /// Handles a stop signal. The first stops the server, the second cancels running statements, and the third ends the process.
    fn end(&self, stop: &CancellationToken, hurry: &CancellationToken, deadline: &mut Option<Instant>) {
        if hurry.is_cancelled() {
            end_now("received a third stop signal", 0);
        }
        let limit = match stop.is_cancelled() {
            true => {
                hurry.cancel();
                HURRIED_END_MAX
            }
            false => {
                stop.cancel();
                END_MAX
            }
        };
        *deadline = Some(Instant::now() + limit);
    }
}

async fn at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Ends the process immediately. This is as safe as a crash: acknowledged writes are in the log, which the next start replays.
fn end_now(reason: &str, code: i32) -> ! {
    let _nobody_reads_it = writeln!(
        std::io::stderr(),
        "quiver: {reason}: exiting without a checkpoint; the next start will replay the log"
    );
    // SAFETY: `_exit` runs no destructors or exit handlers, which could race with the threads that are still computing.
    unsafe { libc::_exit(code) }
}
