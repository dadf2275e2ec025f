//! DROP of the kinds of objects that cannot be created. The named object is either built in or missing.

use super::constraint::skipping;
use super::names::{split, table, type_names, view};
use crate::outcome::Outcome;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_parser::ddl::AbsentObject;
use quiver_pg_catalog::schema_objects::fixed_value;

/// The system catalog and the column that have the names of the built-in objects of a kind.
const NAMED_IN: [(&str, &str, &str); 6] = [
    ("access method", "pg_am", "amname"),
    ("conversion", "pg_conversion", "conname"),
    ("language", "pg_language", "lanname"),
    ("operator class", "pg_opclass", "opcname"),
    ("operator family", "pg_opfamily", "opfname"),
    ("tablespace", "pg_tablespace", "spcname"),
];

pub(super) fn drop_absent(
    ctx: &mut StatementContext<'_>,
    kind: &str,
    objects: &[AbsentObject],
    if_exists: bool,
) -> Result<Outcome> {
    let tag = format!("DROP {}", kind.to_uppercase());
    for object in objects {
        if let Some(method) =
            object.method.as_deref().filter(|it| fixed_value("pg_am", &[("amname", it)], "oid").is_none())
        {
            return Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("access method \"{method}\" does not exist"),
            ));
        }
        match find(ctx, kind, object) {
            Ok(()) => return Err(Error::unsupported(tag)),
            Err(error) if if_exists => skipping(ctx, error.state(), format!("{}, skipping", error.message())),
            Err(error) => return Err(error),
        }
    }
    Ok(Outcome::Done(tag))
}

/// Fails unless there is such an object.
fn find(ctx: &StatementContext<'_>, kind: &str, object: &AbsentObject) -> Result<()> {
    let name = split(ctx, &object.name)?;
    object.ty.iter().try_for_each(|ty| type_names(ctx).sql_type(ty).map(drop))?;
    let mut shown = match kind {
        "user mapping" => format!("server \"{name}\""),
        kind => format!("{} \"{name}\"", kind.replace("foreign data", "foreign-data")),
    };
    let exists = match (kind, &object.relation) {
        ("rule", Some(relation)) => {
            let relation = split(ctx, relation)?;
            shown = format!("{shown} for relation \"{relation}\"");
            (view(ctx, &relation).is_some() || table(ctx, &relation)?.is_materialized())
                && name.name == "_RETURN"
        }
        ("foreign table", _) => table(ctx, &name).is_ok() || view(ctx, &name).is_some(),
        ("text search parser", _) => quiver_text::PARSERS.iter().any(|it| it.1 == name.name),
        ("text search template", _) => {
            quiver_pg_catalog::templates(&ctx.txn.database()).any(|it| it.0 == name.name)
        }
        _ => NAMED_IN.iter().any(|(own, table, column)| {
            *own == kind
                && name.schema.as_ref().is_none_or(|it| it == "pg_catalog")
                && fixed_value(table, &[(column, &name.name)], "oid").is_some()
        }),
    };
    let method = object.method.as_ref().map(|it| format!(" for access method \"{it}\"")).unwrap_or_default();
    if exists {
        Ok(())
    } else {
        Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("{shown} does not exist{method}")))
    }
}
