//! Reloads access rules, certificates and initial session settings while the server runs.

use super::listener::{Server, ServerConfig};
use super::startup::read_options;
use quiver_base::{Error, Result, SqlState};
use quiver_rpc::WATCH;
use quiver_settings::Settings;
use quiver_wire::hba::{Hba, HbaSource};
use std::sync::Arc;

/// A handle for reloading the server's configuration.
#[derive(Clone, Debug)]
pub struct Reload(pub(super) Arc<Server>);

impl Reload {
    /// Applies these rules and settings to new connections. On error, nothing changes.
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
    /// Parses and validates the options.
    pub(super) fn parse(text: &str) -> Result<SessionOptions> {
        let options = SessionOptions(read_options(text)?);
        options.apply(&Settings::new(""))?;
        Ok(options)
    }

    pub(super) fn apply(&self, settings: &Settings) -> Result<()> {
        self.0.iter().try_for_each(|(name, value)| settings.set_initial(name, value))
    }
}

/// Refuses a configuration that would let other machines connect without a password or access rules.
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

/// Checks the certificate files periodically, so that problems with new ones are logged promptly.
pub(super) async fn watch_certificates(server: Arc<Server>) {
    while let Some(tls) = &server.tls {
        tokio::time::sleep(WATCH).await;
        tls.get();
    }
}
