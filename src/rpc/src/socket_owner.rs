//! Authenticates nodes that run without certificates: both ends of a loopback connection must belong to the same user of the
//! machine.
//!
//! The kernel knows the owner of every TCP socket, so this needs no shared secret and no help from the peer, which may run an
//! earlier release. The owner is read through `sock_diag`, or from `/proc` where that interface is missing or forbidden.

use quiver_base::{Error, Result, SqlState};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::TcpStream;

/// TCP states, as the kernel numbers them.
const ESTABLISHED: u8 = 1;
const SYN_RECEIVED: u8 = 3;
const LISTENING: u8 = 10;

/// The kernel's entry for a TCP socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    state: u8,
    user: u32,
    /// 0 if no process holds the socket, because it has been closed or not yet accepted. `user` may then be 0 instead of the
    /// owner.
    inode: u64,
}

/// Returns the user who opened a connection that this node has accepted.
pub(crate) async fn of_caller(stream: &TcpStream) -> Result<u32> {
    let (own, peer) = ends(stream)?;
    match find(peer, own).await {
        Some(Entry { state: ESTABLISHED, user, inode: 1.. }) => Ok(user),
        _ => Err(unknown(peer)),
    }
}

/// Returns the user whose port this node has connected to.
pub(crate) async fn of_callee(stream: &TcpStream) -> Result<u32> {
    let (own, peer) = ends(stream)?;
    let anywhere: IpAddr =
        if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // A connection that waits to be accepted ends with its listener. If it still waits after this look-up, it waits for the
    // listener found here.
    let listener = find(peer, SocketAddr::new(anywhere, 0)).await;
    match (find(peer, own).await, listener) {
        (Some(Entry { state: ESTABLISHED, user, inode: 1.. }), _)
        | (
            Some(Entry { state: ESTABLISHED | SYN_RECEIVED, .. }),
            Some(Entry { state: LISTENING, user, .. }),
        ) => Ok(user),
        _ => Err(unknown(peer)),
    }
}

/// Fails with F0000 unless `user` runs this process. Root is no exception, since a proxy that root runs relays the connections of
/// all users.
pub(crate) fn require_own_user(user: u32) -> Result<()> {
    // SAFETY: geteuid takes no arguments and cannot fail.
    let own = unsafe { libc::geteuid() };
    if user == own {
        return Ok(());
    }
    let message = format!(
        "nodes without certificates must run as the same user, but the ends of this connection belong to users {own} and {user}"
    );
    Err(Error::new(SqlState::CONFIG_FILE_ERROR, message)
        .with_hint("Run all nodes as one user, or set --rpc-cert, --rpc-key and --rpc-ca."))
}

fn unknown(peer: SocketAddr) -> Error {
    let message = format!("could not determine which user of this machine owns the socket at {peer}");
    Error::new(SqlState::CONNECTION_FAILURE, message)
}

/// The local and the remote address of a connection.
fn ends(stream: &TcpStream) -> Result<(SocketAddr, SocketAddr)> {
    let canonical = |address: std::io::Result<SocketAddr>| match address {
        Ok(address) => Ok(SocketAddr::new(address.ip().to_canonical(), address.port())),
        Err(cause) => {
            Err(Error::new(SqlState::CONNECTION_FAILURE, format!("a connection was lost: {cause}")))
        }
    };
    Ok((canonical(stream.local_addr())?, canonical(stream.peer_addr())?))
}

/// Looks up the socket that is bound to `local` and connected to `remote`. A listener's remote address is all zeros.
async fn find(local: SocketAddr, remote: SocketAddr) -> Option<Entry> {
    match find_by_sock_diag(local, remote) {
        Some(entry) => Some(entry),
        None => tokio::task::spawn_blocking(move || find_in_proc(local, remote)).await.ok()?,
    }
}

/// Sends one request as described in sock_diag(7). The kernel answers before `send` returns.
fn find_by_sock_diag(local: SocketAddr, remote: SocketAddr) -> Option<Entry> {
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const REQUEST_BYTES: u32 = 72;
    // Offsets in the reply, which is a `nlmsghdr` followed by an `inet_diag_msg`.
    const TYPE_AT: usize = 4;
    const STATE_AT: usize = 17;
    const USER_AT: usize = 80;
    const INODE_AT: usize = 84;

    let padded = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let family = if local.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let request = [
        // nlmsghdr: length, type, flags, sequence number and port.
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
        &[0; 8],
        // inet_diag_req_v2: family, protocol, no extensions, all states.
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        &[0xff; 4],
        // inet_diag_sockid: ports, addresses, any interface, no cookie.
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &padded(local),
        &padded(remote),
        &[0; 4],
        &[0xff; 8],
    ]
    .concat();
    let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
    let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM, Some(protocol)).ok()?;
    socket.set_nonblocking(true).ok()?;
    socket.send(&request).ok()?;
    let mut reply = [0; 512];
    let length = socket.read(&mut reply).ok()?;
    let reply = &reply[..length];
    if reply.get(TYPE_AT..TYPE_AT + 2)? != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return None;
    }
    let number = |at: usize| Some(u32::from_ne_bytes(*reply.get(at..)?.first_chunk()?));
    Some(Entry { state: *reply.get(STATE_AT)?, user: number(USER_AT)?, inode: number(INODE_AT)?.into() })
}

/// Reads the tables of all TCP sockets, as described in proc_net(5). Blocks.
fn find_in_proc(local: SocketAddr, remote: SocketAddr) -> Option<Entry> {
    let entry = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, bound, connected, state, _, _, _, user, _, inode, ..] = fields[..] else { return None };
        if (proc_address(bound)?, proc_address(connected)?) != (local, remote) {
            return None;
        }
        let state = u8::from_str_radix(state, 16).ok()?;
        Some(Entry { state, user: user.parse().ok()?, inode: inode.parse().ok()? })
    };
    let in_table = |path| std::fs::read_to_string(path).ok()?.lines().find_map(entry);
    ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().find_map(in_table)
}

/// Parses an address such as `0100007F:1D09`: 32-bit words in the machine's byte order, and a port.
fn proc_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::with_capacity(16);
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn both_ends_have_an_owner_until_they_are_closed() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let listener = match TcpListener::bind(address).await {
                Err(_) if address.starts_with('[') => continue, // The machine has no IPv6.
                listener => listener.unwrap(),
            };
            let caller = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let user = of_callee(&caller).await.unwrap();
            require_own_user(user).unwrap();
            assert_eq!(require_own_user(user + 1).unwrap_err().state(), SqlState::CONFIG_FILE_ERROR);

            let (mut accepted, peer) = listener.accept().await.unwrap();
            assert_eq!(of_callee(&caller).await.unwrap(), user);
            assert_eq!(of_caller(&accepted).await.unwrap(), user);
            let own = accepted.local_addr().unwrap();
            // The table may skip a line while other sockets open and close.
            assert_eq!((0..5).find_map(|_| find_in_proc(peer, own)), find(peer, own).await);

            // The kernel lists a closed socket as root's.
            drop(caller);
            assert!(accepted.read_u8().await.is_err());
            assert!(of_caller(&accepted).await.is_err());
        }
    }
}
