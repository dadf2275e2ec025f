//! The operator classes of gin and gist indexes. Both methods build the same inverted files, so gist has only the classes that gin has too.

use super::class::{Method, class_name, default_key_class, is_key_class, no_class, no_default, wrong_type};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::Database;

/// Checks the class of a key, and returns its name unless it is the default one.
pub(in crate::ddl) fn inverted_class(
    database: &Database,
    method: Method,
    class: Option<&ObjectName>,
    ty: &SqlType,
) -> Result<Option<String>> {
    let is_gin = method == Method::Gin;
    let has_scalars = is_gin && database.extensions.contains_key("btree_gin");
    let default = match ty {
        SqlType::Tsvector => Some("tsvector_ops"),
        SqlType::Array(_) if is_gin => Some("array_ops"),
        SqlType::Jsonb if is_gin => Some("jsonb_ops"),
        SqlType::Text if has_scalars => Some("text_ops"),
        SqlType::Varchar(_) if has_scalars => Some("varchar_ops"),
        SqlType::Bpchar(_) if has_scalars => Some("bpchar_ops"),
        SqlType::Vector(_) | SqlType::Citext | SqlType::Range(_) => None,
        _ => default_key_class(ty).filter(|_| has_scalars),
    };
    let Some(name) =
        class.map(class_name).filter(|name| is_gin || !matches!(name.as_str(), "inet_ops" | "range_ops"))
    else {
        return match default {
            Some(_) => Ok(None),
            None if is_gin => Err(no_default(ty, method)),
            None => Err(Error::unsupported(format!(
                "a gist index on type {}",
                quiver_types::without_modifier(ty)
            ))
            .with_hint("Quiver has gist indexes for tsvector_ops and gist_trgm_ops only.")),
        };
    };
    let accepts = match (name.as_str(), method) {
        (name, _) if default == Some(name) => return Ok(None),
        ("gin_trgm_ops", Method::Gin) | ("gist_trgm_ops", Method::Gist)
            if database.extensions.contains_key("pg_trgm") =>
        {
            matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Citext)
        }
        ("jsonb_path_ops", Method::Gin) => *ty == SqlType::Jsonb,
        ("tsvector_ops", _) | ("array_ops" | "jsonb_ops", Method::Gin) => false,
        (name, _) if has_scalars && is_key_class(name) => false,
        _ => return Err(no_class(&name, method)),
    };
    if accepts { Ok(Some(name)) } else { Err(wrong_type(&name, ty)) }
}
