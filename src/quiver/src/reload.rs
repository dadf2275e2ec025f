//! Handles SIGHUP: reloads the configuration and applies the settings that can change while the server runs. Certificates need no
//! signal, because they are reloaded whenever they change.

use crate::config::{Config, Options};
use crate::log_format::LogFormat;
use quiver_base::{Error, Result, SqlState};
use quiver_sql::Reload;
use std::io::IsTerminal;
use tokio::sync::watch;
use tracing_subscriber::EnvFilter;

/// The targets of the statement log and the audit log. Settings switch these on, so they appear unless the filter names them.
const SHOWN_TARGETS: [&str; 2] = ["quiver::statement", "quiver::audit"];

/// Sets the log's filter.
pub(crate) type SetFilter = Box<dyn Fn(&str) -> Result<()> + Send + Sync>;

/// Sets up logging to standard error. Standard output is left for the ready message and the demo.
pub(crate) fn install_logging(filter: &str, format: LogFormat) -> Result<SetFilter> {
    // Standard error may be closed, for example with its terminal. A line that cannot be written must not cause a panic.
    let builder = tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .event_format(format)
        .with_env_filter(parse(filter)?)
        .with_filter_reloading();
    let handle = builder.reload_handle();
    builder.init();
    Ok(Box::new(move |filter| {
        let changed = handle.reload(parse(filter)?);
        changed.map_err(|cause| Error::internal(format!("could not change the log filter: {cause}")))
    }))
}

fn parse(filter: &str) -> Result<EnvFilter> {
    let invalid = |cause: &dyn std::fmt::Display| {
        Error::new(SqlState::CONFIG_FILE_ERROR, format!("invalid log filter \"{filter}\": {cause}"))
    };
    let mut parsed = EnvFilter::try_new(filter).map_err(|cause| invalid(&cause))?;
    for target in SHOWN_TARGETS.iter().filter(|target| !filter.contains(*target)) {
        parsed = parsed.add_directive(format!("{target}=info").parse().map_err(|cause| invalid(&cause))?);
    }
    Ok(parsed)
}

/// Handles SIGHUP for as long as the server runs. If the configuration cannot be read, nothing changes and the error is logged.
pub(crate) async fn on_signal(
    mut asked: watch::Receiver<u64>,
    options: Options,
    set_filter: SetFilter,
    server: Reload,
) {
    while asked.changed().await.is_ok() {
        let applied = Config::load(options.clone()).and_then(|config| {
            set_filter(&config.log)?;
            server.apply(config.hba.as_ref(), &config.session_options)
        });
        match applied {
            Ok(()) => tracing::warn!("configuration: reloaded"),
            Err(error) => {
                tracing::error!(
                    %error,
                    "configuration: could not reload, so the previous settings stay in effect; correct \
                     the error and reload again"
                )
            }
        }
    }
}
