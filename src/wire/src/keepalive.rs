//! Applies PostgreSQL's settings `tcp_keepalives_*` and `tcp_user_timeout` to a socket. They determine how soon the operating
//! system detects a client that has vanished.

use std::os::fd::RawFd;
use std::sync::LazyLock;

/// The settings, in the order of [`Limits`].
pub const NAMES: [&str; 4] =
    ["tcp_keepalives_idle", "tcp_keepalives_interval", "tcp_keepalives_count", "tcp_user_timeout"];

/// The socket option for each setting, and the largest value that Linux accepts for it.
const OPTIONS: [(libc::c_int, u32); 4] = [
    (libc::TCP_KEEPIDLE, 32_767),
    (libc::TCP_KEEPINTVL, 32_767),
    (libc::TCP_KEEPCNT, 127),
    (libc::TCP_USER_TIMEOUT, i32::MAX as u32),
];

/// The values in effect for a socket: idle time and interval in seconds, probe count, and user timeout in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits(pub [u32; 4]);

impl Default for Limits {
    /// The operating system's defaults.
    fn default() -> Limits {
        static SYSTEM: LazyLock<Limits> = LazyLock::new(|| {
            let read = |name: &str, usual: u32| {
                let text = std::fs::read_to_string(format!("/proc/sys/net/ipv4/tcp_keepalive_{name}"));
                text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(usual)
            };
            Limits([read("time", 7_200), read("intvl", 75), read("probes", 9), 0])
        });
        *SYSTEM
    }
}

impl Limits {
    /// The limits that result from these settings. As in PostgreSQL, 0 selects the system's default, and a value that the system
    /// would reject changes nothing.
    pub fn with(self, settings: [u32; 4]) -> Limits {
        let system = Limits::default();
        Limits(std::array::from_fn(|place| match settings[place] {
            0 => system.0[place],
            value if value > OPTIONS[place].1 => self.0[place],
            value => value,
        }))
    }

    /// Updates the limits from the body of a ParameterStatus message. Returns whether it reported one of these settings.
    pub fn learn(&mut self, status: &[u8]) -> bool {
        let mut texts = status.split(|byte| *byte == 0).map(std::str::from_utf8);
        let (Some(Ok(name)), Some(Ok(value))) = (texts.next(), texts.next()) else { return false };
        let place = NAMES.iter().position(|known| *known == name);
        let Some((place, value)) = place.zip(value.parse().ok()) else { return false };
        self.0[place] = value;
        true
    }

    /// Sets the socket options whose values differ from `before`.
    pub fn apply(self, before: Limits, socket: RawFd) {
        for (place, (option, _)) in OPTIONS.iter().enumerate() {
            if self.0[place] != before.0[place] {
                set(socket, libc::IPPROTO_TCP, *option, self.0[place]);
            }
        }
    }
}

/// Enables TCP keepalive probes, which check whether an idle client's machine is still reachable.
pub(crate) fn enable(socket: RawFd) {
    set(socket, libc::SOL_SOCKET, libc::SO_KEEPALIVE, 1);
}

fn set(socket: RawFd, level: libc::c_int, option: libc::c_int, value: u32) {
    // SAFETY: the option's value is read from a number that outlives the call; a descriptor that is not a socket only causes an
    // error.
    let result = unsafe {
        libc::setsockopt(
            socket,
            level,
            option,
            (&raw const value).cast(),
            size_of_val(&value) as libc::socklen_t,
        )
    };
    if result != 0 {
        let error = std::io::Error::last_os_error();
        tracing::warn!(
            %error, option, value,
            "client connection: could not set a TCP keepalive or timeout option; the socket keeps its \
             previous value"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_is_the_systems_own_and_too_much_changes_nothing() {
        let system = Limits::default();
        let set = system.with([60, 10, 3, 5_000]);
        assert_eq!(set, Limits([60, 10, 3, 5_000]));
        assert_eq!(set.with([100_000, 10, 200, 5_000]), set);
        assert_eq!(set.with([0; 4]), system);
    }
}
