//! Checks running statements from a separate thread. A CPU-bound statement notices neither its timeout nor that its client has
//! disconnected. A statement that is waiting does not need this, because the session interrupts it immediately.

use super::Backends;
use std::os::fd::RawFd;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

/// The interval between checks, which bounds how late a CPU-bound statement is told to stop.
const LOOK: Duration = Duration::from_millis(50);

/// Starts the watchdog thread, which runs until `backends` is dropped.
pub(super) fn start(backends: &Arc<Backends>) {
    let backends = Arc::downgrade(backends);
    let watching = thread::Builder::new().name("quiver-watchdog".to_owned()).spawn(move || watch(&backends));
    if let Err(cause) = watching {
        tracing::error!(
            %cause,
            "statement watchdog: could not start its thread, so CPU-bound statements may overrun their \
             timeouts; check the limit on threads and restart"
        );
    }
}

fn watch(backends: &Weak<Backends>) {
    while let Some(sessions) = backends.upgrade().map(|backends| backends.list()) {
        sessions.iter().for_each(|session| session.interrupt.look());
        drop(sessions);
        thread::sleep(LOOK);
    }
}

/// Whether the client has closed its side of a socket, even if data that it sent earlier is still unread.
pub(super) fn is_closed(socket: RawFd) -> bool {
    #[cfg(target_os = "linux")]
    const CLOSED: libc::c_short = libc::POLLRDHUP | libc::POLLHUP | libc::POLLERR;
    #[cfg(not(target_os = "linux"))]
    const CLOSED: libc::c_short = libc::POLLHUP | libc::POLLERR;
    let mut asked = libc::pollfd { fd: socket, events: CLOSED, revents: 0 };
    // SAFETY: `poll` reads and writes only the one structure that it is given, and does not block.
    let answered = unsafe { libc::poll(&raw mut asked, 1, 0) };
    answered > 0 && asked.revents & CLOSED != 0
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    #[test]
    fn a_client_that_has_left_is_seen_behind_what_it_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, _) = listener.accept().unwrap();
        client.write_all(b"more").unwrap();
        assert!(!is_closed(server.as_raw_fd()));
        drop(client);
        while !is_closed(server.as_raw_fd()) {
            thread::sleep(LOOK);
        }
    }
}
