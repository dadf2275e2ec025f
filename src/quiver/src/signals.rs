//! What signals ask for, and the latest end of the process. On a thread of its own: statements that compute without a pause may keep every
//! thread of the server's runtime busy, its timers with them.

use quiver_base::{Error, Result};
use std::io::Write;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long an orderly end may take: another node takes the lead, statements have 30 seconds, a checkpoint is written.
const END_MAX: Duration = Duration::from_secs(90);
/// How long an orderly shutdown may take once it does not wait for statements.
const HURRIED_END_MAX: Duration = Duration::from_secs(30);

/// What the process was asked for.
#[derive(Clone, Debug)]
pub(crate) struct Signals {
    /// To end: SIGTERM, SIGINT, or a node that can take no part in its cluster.
    pub(crate) stop: CancellationToken,
    /// Not to wait for running statements: a second signal.
    pub(crate) hurry: CancellationToken,
    /// To read files again: SIGHUP. Counts.
    pub(crate) reload: watch::Receiver<u64>,
}

struct Listener {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

/// Listens from now on, until the process ends.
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
                // The node has failed: who looks after the process is to start it again.
                () = stop.cancelled(), if deadline.is_none() => {
                    (deadline, code) = (Some(Instant::now() + END_MAX), 1);
                }
                () = at(deadline) => end_now("the server did not stop in time", code),
            }
        }
    }

    /// The first signal stops the server, the second cancels what it waits for, the third ends the process.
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

/// Ends the process as a crash would, and no worse: what was acknowledged is in the log on disk, and the next start reads it.
fn end_now(reason: &str, code: i32) -> ! {
    let _nobody_reads_it = writeln!(
        std::io::stderr(),
        "quiver: {reason}: exiting without a checkpoint; the next start will replay the log"
    );
    // SAFETY: ends the process without running anything of it: other threads still compute.
    unsafe { libc::_exit(code) }
}
