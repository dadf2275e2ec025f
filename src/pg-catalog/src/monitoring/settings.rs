//! `pg_settings`: the PostgreSQL settings that Quiver has, and the settings of extensions and of Quiver itself.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use quiver_settings::{DEFINITIONS, Definition, Holder, Kind, definition, is_for_superusers};
use quiver_types::catalog::fixed;

/// pg_settings.
pub(crate) fn pg_settings(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(known) = fixed().tables.get("pg_settings") else { return };
    for row in &known.rows {
        let value = |column| known.value(row, column);
        let Some(found) = definition(value("name").unwrap_or_default()) else { continue };
        let (setting, reset, source) = context.settings.described(found);
        let bounds = bounds(found.kind);
        let (least, most) = bounds.as_ref().map(|(least, most)| (least.as_str(), most.as_str())).unzip();
        rows.push([
            ("name", found.name.into()),
            ("setting", setting.into()),
            ("unit", value("unit").into()),
            ("category", value("category").into()),
            ("short_desc", value("short_desc").into()),
            ("extra_desc", value("extra_desc").into()),
            ("context", value("context").into()),
            ("vartype", value("vartype").into()),
            ("source", source.into()),
            ("min_val", least.or(value("min_val")).into()),
            ("max_val", most.or(value("max_val")).into()),
            ("enumvals", enum_values(value("enumvals"))),
            ("boot_val", value("boot_val").into()),
            ("reset_val", reset.into()),
            ("sourceline", Cell::Null),
            ("pending_restart", false.into()),
        ]);
    }
    let own = DEFINITIONS.iter().filter(|it| it.name.contains('.'));
    own.for_each(|it| push_own_setting(context, it, rows));
}

/// The bounds of an integer setting, which are Quiver's own. The bounds of other kinds are shown as in PostgreSQL.
fn bounds(kind: Kind) -> Option<(String, String)> {
    match kind {
        Kind::Int { min, max, .. } => Some((min.to_string(), max.to_string())),
        _ => None,
    }
}

/// Adds the row for a setting of an extension or of Quiver itself, which PostgreSQL's list does not have.
fn push_own_setting(context: &CatalogContext, definition: &Definition, rows: &mut Rows<'_>) {
    let (vartype, unit, bounds, words) = match definition.kind {
        Kind::Bool => ("bool", None, None, Cell::Null),
        Kind::Int { unit, .. } => ("integer", unit.base(), bounds(definition.kind), Cell::Null),
        Kind::Real { min, max } => ("real", None, Some((min.to_string(), max.to_string())), Cell::Null),
        Kind::Delay { max } => ("real", Some("ms"), Some(("0".to_owned(), max.to_string())), Cell::Null),
        Kind::Enum(words) => {
            ("enum", None, None, Cell::Texts(words.iter().map(|word| (*word).to_owned()).collect()))
        }
        Kind::Text | Kind::Special(_) => ("string", None, None, Cell::Null),
    };
    let (least, most) = bounds.unzip();
    let is_reserved = Holder::of_setting(definition.name).is_some() || is_for_superusers(definition.name);
    let (setting, reset, source) = context.settings.described(definition);
    rows.push([
        ("name", definition.name.into()),
        ("setting", setting.into()),
        ("unit", unit.into()),
        ("category", "Customized Options".into()),
        ("short_desc", definition.description.into()),
        ("context", if is_reserved { "superuser" } else { "user" }.into()),
        ("vartype", vartype.into()),
        ("source", source.into()),
        ("min_val", least.as_deref().into()),
        ("max_val", most.as_deref().into()),
        ("enumvals", words),
        ("boot_val", definition.default.into()),
        ("reset_val", reset.into()),
        ("sourceline", Cell::Null),
        ("pending_restart", false.into()),
    ]);
}

fn enum_values(text: Option<&str>) -> Cell {
    let Some(text) = text else { return Cell::Null };
    let inner = text.trim_start_matches('{').trim_end_matches('}');
    Cell::Texts(inner.split(',').map(|it| it.trim_matches('"').to_owned()).collect())
}
