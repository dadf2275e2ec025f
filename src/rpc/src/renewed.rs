//! A value that is loaded from files and reloaded when they change, so that certificates can be renewed while a server runs.

use parking_lot::Mutex;
use quiver_base::Result;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The minimum interval between two checks of the files.
const LOOK: Duration = Duration::from_secs(1);
/// How often an idle server should check the files, so that problems with new files are logged promptly.
pub const WATCH: Duration = Duration::from_secs(5);
/// The minimum age of a change before it is loaded. A newer file, or another file that belongs with it, may still be incomplete.
const SETTLED: Duration = Duration::from_millis(500);

/// A value that is loaded from files and reloaded when they change.
pub struct Renewed<T> {
    files: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T> + Send + Sync>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    marks: Vec<Mark>,
    looked: Instant,
}

/// A fingerprint that changes when a file is written, replaced or given other permissions: its device, inode, size and ctime.
/// All zeros if the file is missing.
type Mark = (u64, u64, u64, i64, i64);

impl<T> std::fmt::Debug for Renewed<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Renewed").field("files", &self.files).finish_non_exhaustive()
    }
}

impl<T> Renewed<T> {
    /// Loads the value for the first time.
    pub fn new(
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T> + Send + Sync + 'static,
    ) -> Result<Renewed<T>> {
        // Take the fingerprints first, so that a change during loading causes a reload.
        let marks = marks(&files);
        let state = State { value: Arc::new(make()?), marks, looked: Instant::now() };
        Ok(Renewed { files, make: Box::new(make), state: Mutex::new(state) })
    }

    /// Returns the last value that loaded successfully. If changed files fail to load, the error is logged once and the previous
    /// value stays in use.
    pub fn get(&self) -> Arc<T> {
        let mut state = self.state.lock();
        if state.looked.elapsed() >= LOOK {
            state.looked = Instant::now();
            let marks = marks(&self.files);
            if marks != state.marks && marks.iter().all(is_settled) {
                state.marks = marks;
                match (self.make)() {
                    Ok(value) => {
                        state.value = Arc::new(value);
                        tracing::info!(files = ?self.files, "TLS: reloaded the changed certificate files");
                    }
                    Err(error) => {
                        tracing::error!(
                            %error,
                            "TLS: could not load the changed certificate files, so the previous ones stay \
                             in use; correct the files"
                        )
                    }
                }
            }
        }
        state.value.clone()
    }
}

fn marks(files: &[PathBuf]) -> Vec<Mark> {
    let mark = |file: &PathBuf| match std::fs::metadata(file) {
        Ok(it) => (it.dev(), it.ino(), it.size(), it.ctime(), it.ctime_nsec()),
        Err(_) => Mark::default(),
    };
    files.iter().map(mark).collect()
}

fn is_settled((_, _, _, seconds, nanoseconds): &Mark) -> bool {
    let changed = Duration::new(seconds.unsigned_abs(), u32::try_from(*nanoseconds).unwrap_or(0));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // A time in the future comes from a different clock, so waiting for it is pointless.
    changed > now || now - changed >= SETTLED
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use quiver_base::Error;

    #[test]
    fn changed_files_are_read_and_broken_ones_change_nothing() {
        let path = std::env::temp_dir().join(format!("quiver-renewed-{}", std::process::id()));
        std::fs::write(&path, "1").unwrap();
        let file = path.clone();
        let renewed = Renewed::new(vec![path.clone()], move || {
            let text = std::fs::read_to_string(&file).map_err(|cause| Error::io("file", cause))?;
            text.parse::<u32>().map_err(|_| Error::internal("no number"))
        })
        .unwrap();
        let after_a_while = || {
            std::thread::sleep(LOOK + Duration::from_millis(100));
            *renewed.get()
        };
        assert_eq!(*renewed.get(), 1);
        std::fs::write(&path, "2").unwrap();
        assert_eq!(after_a_while(), 2);
        std::fs::write(&path, "x").unwrap();
        assert_eq!(after_a_while(), 2);
        std::fs::remove_file(&path).unwrap();
        assert_eq!(after_a_while(), 2);
        std::fs::write(&path, "3").unwrap();
        assert_eq!(after_a_while(), 3);
        std::fs::remove_file(&path).unwrap();
    }
}
