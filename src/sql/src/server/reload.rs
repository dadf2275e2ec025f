//! What can change while the server serves: rules, certificates, the settings that sessions begin with.

use super::listener::{Server, ServerConfig};
use super::startup::read_options;
use quiver_base::{Error, Result, SqlState};
use quiver_rpc::WATCH;
use quiver_settings::Settings;
use quiver_wire::hba::{Hba, HbaSource};
use std::sync::Arc;

/// Changes what can change.
#[derive(Clone, Debug)]
pub struct Reload(pub(super) Arc<Server>);

impl Reload {
    /// Has these rules and settings count for whoever connects from now on; an error changes nothing.
    pub fn apply(&self, hba: Option<&HbaSource>, session_options: &str) -> Result<()> {
        let Reload(server) = self;
        refuse_open(&server.config, hba)?;
        let rules = hba.map(Hba::load).transpose()?.map(Arc::new);
        let session_options = SessionOptions::parse(session_options)?;
        server.shared.backends.set_hba(rules);
        *server.session_options.write() = session_options;
        Ok(())
    }
}

/// Settings that every session begins with, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionOptions(pub(super) Vec<(String, String)>);

impl SessionOptions {
    /// Reads and checks them.
    pub(super) fn parse(text: &str) -> Result<SessionOptions> {
        let options = SessionOptions(read_options(text)?);
        options.apply(&Settings::new(""))?;
        Ok(options)
    }

    pub(super) fn apply(&self, settings: &Settings) -> Result<()> {
        self.0.iter().try_for_each(|(name, value)| settings.set_initial(name, value))
    }
}

/// Nobody may reach a server without a password from another machine.
pub(super) fn refuse_open(config: &ServerConfig, hba: Option<&HbaSource>) -> Result<()> {
    if config.listen.ip().to_canonical().is_loopback() || config.password.is_some() || hba.is_some() {
        return Ok(());
    }
    let message = format!("refusing to listen on {} without a password", config.listen);
    Err(Error::new(SqlState::CONFIG_FILE_ERROR, message).with_hint(
        "Set --password, configure authentication rules with --hba, or listen on a loopback address such \
         as 127.0.0.1:5433.",
    ))
}

/// Has the log say in time what is wrong with new certificates.
pub(super) async fn watch_certificates(server: Arc<Server>) {
    while let Some(tls) = &server.tls {
        tokio::time::sleep(WATCH).await;
        tls.get();
    }
}
