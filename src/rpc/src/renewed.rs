//! What is made of files, and made anew once they have changed: certificates are renewed while servers run.

use parking_lot::Mutex;
use quiver_base::Result;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Between two looks at the files.
const LOOK: Duration = Duration::from_secs(1);
/// How often to look at them where nobody asks, so that the log says in time what is wrong with new ones.
pub const WATCH: Duration = Duration::from_secs(5);
/// A file that is newer may still be written to, or another one that belongs to it.
const SETTLED: Duration = Duration::from_millis(500);

/// Something made of files.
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

/// What differs when a file has been written, replaced or opened up: its device, number, length, and when that changed last. Zeros if it is
/// not there.
type Mark = (u64, u64, u64, i64, i64);

impl<T> std::fmt::Debug for Renewed<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Renewed").field("files", &self.files).finish_non_exhaustive()
    }
}

impl<T> Renewed<T> {
    /// Makes it for the first time.
    pub fn new(
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T> + Send + Sync + 'static,
    ) -> Result<Renewed<T>> {
        // Looked at first: what changes meanwhile is read again.
        let marks = marks(&files);
        let state = State { value: Arc::new(make()?), marks, looked: Instant::now() };
        Ok(Renewed { files, make: Box::new(make), state: Mutex::new(state) })
    }

    /// The last that could be made. Files that nothing can be made of are named in the log once, and the former ones go on to count.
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
    // One from the future has come with another clock.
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
