//! Connections on behalf of clients that have reached this process by another protocol, such as the visitors of the console. They
//! start and log in like all others, with the client's own address and encryption.

use super::listener::Server;
use quiver_base::{Error, Result, Secret, SqlState};
use quiver_catalog::{Catalog, Database};
use quiver_wire::client::{Client, Login};
use quiver_wire::connection::Encryption;
use quiver_wire::tls::Tls;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::UnixStream;
use tokio::sync::mpsc;

/// How a client has reached this process.
#[derive(Clone, Debug)]
pub struct Visitor {
    /// The client's address.
    pub peer: SocketAddr,
    /// The parameters of TLS, if the client's connection uses it.
    pub encryption: Option<Encryption>,
}

/// Opens connections to the SQL server from within its process.
#[derive(Clone, Debug)]
pub struct Gateway {
    pub(super) server: Arc<Server>,
    pub(super) arrivals: mpsc::Sender<(std::os::unix::net::UnixStream, Client)>,
}

impl Gateway {
    /// The server's current certificate, if it has one.
    pub fn tls(&self) -> Option<Arc<Tls>> {
        self.server.tls.as_ref().map(|tls| tls.get())
    }

    /// Returns a stream on which the server expects a startup packet. It is a socket, so that a statement that computes without a
    /// pause still notices when it is closed.
    pub async fn connect(&self, visitor: &Visitor) -> Result<UnixStream> {
        let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
        // An HTTP port that was opened for Prometheus must not open the database to the network as well.
        if is_loopback(self.server.config.listen) && !is_loopback(visitor.peer) {
            let message = "this server accepts clients only from its own machine";
            return Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
                .with_hint("Set --listen to an address that other machines can reach."));
        }
        let Visitor { peer, encryption } = visitor.clone();
        self.open(Client { peer, server: None, encryption, end_point: None, login: None }).await
    }

    /// The function with which the workers of this server open their sessions.
    pub(super) fn for_workers(&self) -> crate::workers::OpenSession {
        let gateway = self.clone();
        Arc::new(move |catalog, database, role| {
            let gateway = gateway.clone();
            Box::pin(async move { gateway.connect_worker(&catalog, &database, role).await })
        })
    }

    async fn connect_worker(&self, catalog: &Catalog, database: &Database, role: u32) -> Result<UnixStream> {
        let login = Login {
            user: catalog.role_name(role).unwrap_or_default().to_owned(),
            database: database.name.clone(),
            pid: 0,
            secret: Secret::new(rand::random::<[u8; 32]>().to_vec()),
            role: Some(role),
        };
        let peer = SocketAddr::from(([127, 0, 0, 1], 0));
        self.open(Client { peer, server: None, encryption: None, end_point: None, login: Some(login) }).await
    }

    async fn open(&self, client: Client) -> Result<UnixStream> {
        let failed = |cause| Error::io("could not open a connection", cause);
        let (near, far) = UnixStream::pair().map_err(failed)?;
        let sent = self.arrivals.send((far.into_std().map_err(failed)?, client)).await;
        sent.map_err(|_| Error::new(SqlState::CANNOT_CONNECT_NOW, "the database system is shutting down"))?;
        Ok(near)
    }
}
