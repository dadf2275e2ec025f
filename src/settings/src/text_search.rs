//! `default_text_search_config`, whose value is checked against the catalog.

use super::{Settings, is_identifier};
use quiver_base::TextSearchKind::Configuration;
use quiver_base::{Error, Result, SqlState};
use quiver_types::catalog::is_reserved;

impl Settings {
    /// The value to keep for a setting. The name of a configuration gets its schema, so that a later search path cannot change
    /// its meaning. Without a catalog, as for the default of a role, the name is looked up when it is used.
    pub(super) fn with_resolved_name(&self, setting: &str, value: String) -> Result<String> {
        const SETTING: &str = "default_text_search_config";
        let Some(access) = setting.eq_ignore_ascii_case(SETTING).then(|| self.access()).flatten() else {
            return Ok(value);
        };
        let qualified = |(schema, name)| format!("{}.{}", quoted(schema), quoted(name));
        let database = access.database();
        let oid = database.text_search_oid(Configuration, &self.search_path(), &value).ok();
        oid.and_then(|oid| database.text_search_name(Configuration, oid)).map(qualified).ok_or_else(|| {
            let message = format!("invalid value for parameter \"{SETTING}\": \"{value}\"");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }
}

/// A name with quotes, if it needs them.
fn quoted(name: &str) -> String {
    let is_plain =
        is_identifier(name) && !name.contains(|c: char| c.is_ascii_uppercase() || !c.is_ascii() || c == '$');
    if is_plain && !is_reserved(name) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}
