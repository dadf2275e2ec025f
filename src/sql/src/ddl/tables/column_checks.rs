//! Rejects invalid or self-contradictory column definitions.

use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::ddl::{ColumnConstraint, ColumnDefinition};

/// Whether PostgreSQL has a system column of this name.
pub(in crate::ddl) fn is_system_column(name: &str) -> bool {
    matches!(name, "tableoid" | "xmin" | "cmin" | "xmax" | "cmax" | "ctid")
}

/// Fails with 42P16 for a pseudo-type, and with 42601 for mutually exclusive options.
pub(in crate::ddl) fn check_column(
    name: &str,
    table: &str,
    ty: &SqlType,
    definition: &ColumnDefinition,
) -> Result<()> {
    if *ty == SqlType::Unknown {
        let message = format!("column \"{name}\" has pseudo-type unknown");
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let count =
        |is_one: fn(&ColumnConstraint) -> bool| definition.constraints.iter().filter(|it| is_one(it)).count();
    let defaults = count(|it| matches!(it, ColumnConstraint::Default(_)));
    let identities = count(|it| matches!(it, ColumnConstraint::Identity { .. }));
    let generations = count(|it| matches!(it, ColumnConstraint::Generated(_)));
    let is_not_null = identities + count(|it| matches!(it, ColumnConstraint::NotNull)) > 0;
    let problem = match (defaults, identities, generations) {
        _ if is_not_null && count(|it| matches!(it, ColumnConstraint::Null)) > 0 => {
            "conflicting NULL/NOT NULL declarations"
        }
        (2.., ..) => "multiple default values specified",
        (_, 2.., _) => "multiple identity specifications",
        (.., 2..) => "multiple generation clauses specified",
        (1, 1, _) => "both default and identity specified",
        (1, _, 1) => "both default and generation expression specified",
        (_, 1, 1) => "both identity and generation expression specified",
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::SYNTAX_ERROR, format!("{problem} for column \"{name}\" of table \"{table}\"")))
}
