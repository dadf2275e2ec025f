//! The options of a view, in CREATE VIEW … WITH and in ALTER VIEW … SET and RESET.

use crate::ddl::tables::storage_parameters::unrecognized_namespace;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CheckOption, ViewOptions};
use quiver_parser::Parameter;
use quiver_types::decode::bool_word;

/// The options after some have been set or reset.
pub(in crate::ddl) fn changed_options(
    mut options: ViewOptions,
    parameters: &[Parameter],
    resets: bool,
) -> Result<ViewOptions> {
    let invalid = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    for parameter in parameters {
        if let Some(namespace) = &parameter.namespace {
            return Err(unrecognized_namespace(namespace));
        }
        let (name, text) = (parameter.name.as_str(), parameter.text().to_lowercase());
        let option = match name {
            "security_barrier" => &mut options.security_barrier,
            "security_invoker" => &mut options.security_invoker,
            "check_option" if resets || matches!(text.as_str(), "local" | "cascaded") => {
                options.check_option = [CheckOption::Local, CheckOption::Cascaded]
                    .into_iter()
                    .find(|it| !resets && it.word() == text);
                continue;
            }
            "check_option" => {
                let message = format!("invalid value for enum option \"check_option\": {text}");
                return Err(invalid(message).with_detail("Valid values are \"local\" and \"cascaded\"."));
            }
            _ => return Err(invalid(format!("unrecognized parameter \"{name}\""))),
        };
        let no_boolean = || invalid(format!("invalid value for boolean option \"{name}\": {text}"));
        *option = if resets { None } else { Some(bool_word(&text).ok_or_else(no_boolean)?) };
    }
    Ok(options)
}
