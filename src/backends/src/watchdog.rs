//! Looks at running statements from a thread of its own: one that computes without a pause sees neither its time pass nor its client leave.
//! What waits is told at once by the session itself.

use super::Backends;
use std::os::fd::RawFd;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

/// How late a statement that computes may learn that it is to stop.
const LOOK: Duration = Duration::from_millis(50);

/// Watches over the sessions as long as there are any to come.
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

/// Whether a client has closed its side of a socket, whatever it sent before.
pub(super) fn is_closed(socket: RawFd) -> bool {
    #[cfg(target_os = "linux")]
    const CLOSED: libc::c_short = libc::POLLRDHUP | libc::POLLHUP | libc::POLLERR;
    #[cfg(not(target_os = "linux"))]
    const CLOSED: libc::c_short = libc::POLLHUP | libc::POLLERR;
    let mut asked = libc::pollfd { fd: socket, events: CLOSED, revents: 0 };
    // SAFETY: it reads and writes the one structure that it is given, and does not wait.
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
