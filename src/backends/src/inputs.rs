//! Provides the session state that a running plan reads.

use crate::SessionInfo;
use quiver_base::{DiskSpace, TemporaryFiles};
use quiver_cluster::SpreadMode;
use quiver_exec::{MergeJoins, RecheckSettings, SessionInputs};
use quiver_settings::Settings;
use quiver_types::Clock;
use quiver_types::calendar::{DAY_US, offset_at_s};
use std::sync::Arc;

/// A session with the settings of one statement. Inside a user-defined function, these are not the session's own.
#[derive(Debug)]
pub struct StatementInputs {
    /// The session.
    pub session: Arc<SessionInfo>,
    /// The settings that are in force.
    pub settings: Settings,
}

/// Functions can depend on the session's input and output formats, its user, its search path and the date in its time zone.
impl SessionInputs for StatementInputs {
    fn text(&self) -> String {
        let settings = &self.settings;
        let (style, path) = (settings.style_mark(), settings.search_path());
        let zone = settings.input_style(0).time_zone;
        let now = self.session.transaction_start_us();
        let day = (now + i64::from(offset_at_s(zone, now)) * 1_000_000).div_euclid(DAY_US);
        let (user, login) = (settings.current_user(), settings.session_user());
        let configuration = settings.with("default_text_search_config", str::to_owned);
        format!(
            "{configuration:?} {style:?} {path:?} {day} {user:?} {login:?} {:?}",
            self.session.database_id
        )
    }

    fn now_us(&self) -> i64 {
        self.session.transaction_start_us()
    }

    fn role(&self, catalog: &quiver_catalog::Catalog) -> Option<u32> {
        Some(self.settings.current_role(catalog))
    }

    fn spread_searches(&self) -> SpreadMode {
        self.settings.with("quiver.spread_searches", spread_mode)
    }

    fn spread_scans(&self) -> SpreadMode {
        self.settings.with("quiver.spread_scans", spread_mode)
    }

    fn recheck(&self) -> Option<RecheckSettings> {
        let positive = |text: &str| text.parse().ok().filter(|share: &f64| *share > 0.0);
        Some(RecheckSettings {
            sample_rate: self.settings.with("quiver.recall_sample_rate", positive)?,
            cpu_budget: self.settings.with("quiver.recall_cpu_budget", positive)?,
        })
    }

    fn temporary_files(&self, disk: &Arc<DiskSpace>) -> Option<TemporaryFiles> {
        Some(self.session.temporary_files(disk, &self.settings))
    }

    fn merge_joins(&self) -> MergeJoins {
        match &self.settings {
            settings if !settings.is_on("enable_mergejoin") => MergeJoins::Never,
            settings if !settings.is_on("enable_hashjoin") => MergeJoins::Always,
            _ => MergeJoins::WhenLarge,
        }
    }
}

fn spread_mode(word: &str) -> SpreadMode {
    match word {
        "off" => SpreadMode::Off,
        "on" => SpreadMode::On,
        _ => SpreadMode::Auto,
    }
}
