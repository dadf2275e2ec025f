//! The operator classes of gin, gist and spgist indexes, which have a file for each key.

use super::class::{Method, class_name, default_key_class, is_key_class, no_class, no_default, wrong_type};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::{Error, Result, Shape, SqlType};
use quiver_catalog::Database;
use quiver_pg_catalog::ScalarClass;

/// Checks the class of a key, and returns its name unless it is the default one.
pub(in crate::ddl) fn inverted_class(
    database: &Database,
    method: Method,
    class: Option<&ObjectName>,
    ty: &SqlType,
) -> Result<Option<String>> {
    let has = |extension: &str| database.extensions.contains_key(extension);
    let default = match method {
        Method::Gin => default_of_gin(ty, has("btree_gin")),
        Method::Gist if *ty == SqlType::Tsquery => {
            return Err(Error::unsupported("a gist index on type tsquery"));
        }
        Method::Gist if *ty == SqlType::Hstore => Some("gist_hstore_ops"),
        Method::Gist => default_of_gist(ty, has("btree_gist")),
        _ => default_of_spgist(ty),
    };
    let Some(name) = class.map(class_name) else {
        return default.map(|_| None).ok_or_else(|| no_default(ty, method));
    };
    let accepts = match (name.as_str(), method) {
        (name, _) if default == Some(name) => return Ok(None),
        ("gin_trgm_ops", Method::Gin) | ("gist_trgm_ops", Method::Gist) if has("pg_trgm") => {
            matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Citext)
        }
        ("kd_point_ops", Method::SpGist) => *ty == SqlType::Geometry(Shape::Point),
        ("jsonb_path_ops", Method::Gin) => *ty == SqlType::Jsonb,
        ("inet_ops", Method::Gist) => matches!(ty, SqlType::Inet | SqlType::Cidr),
        ("tsvector_ops" | "array_ops" | "jsonb_ops", Method::Gin)
        | ("tsvector_ops" | "range_ops", Method::Gist)
        | ("range_ops" | "inet_ops" | "text_ops", Method::SpGist) => false,
        (name, Method::Gin) if has("btree_gin") && is_key_class(name) => false,
        (name, Method::Gist) if has("btree_gist") && ScalarClass::all().any(|it| it.name == name) => false,
        _ => return Err(no_class(&name, method)),
    };
    if accepts { Ok(Some(name)) } else { Err(wrong_type(&name, ty)) }
}

fn default_of_gin(ty: &SqlType, has_scalars: bool) -> Option<&'static str> {
    match ty {
        SqlType::Tsvector => Some("tsvector_ops"),
        SqlType::Array(_) | SqlType::MultiArray(_) => Some("array_ops"),
        SqlType::Hstore => Some("gin_hstore_ops"),
        SqlType::Jsonb => Some("jsonb_ops"),
        SqlType::Text if has_scalars => Some("text_ops"),
        SqlType::Varchar(_) if has_scalars => Some("varchar_ops"),
        SqlType::Bpchar(_) if has_scalars => Some("bpchar_ops"),
        SqlType::Vector(_) | SqlType::Citext | SqlType::Range(_) | SqlType::Multirange(_) => None,
        _ => default_key_class(ty).filter(|_| has_scalars),
    }
}

fn default_of_gist(ty: &SqlType, has_scalars: bool) -> Option<&'static str> {
    match ty {
        SqlType::Tsvector => Some("tsvector_ops"),
        SqlType::Range(_) => Some("range_ops"),
        SqlType::Multirange(_) => Some("multirange_ops"),
        SqlType::Geometry(Shape::Point) => Some("point_ops"),
        SqlType::Geometry(Shape::Box) => Some("box_ops"),
        SqlType::Geometry(Shape::Polygon) => Some("poly_ops"),
        SqlType::Geometry(Shape::Circle) => Some("circle_ops"),
        _ => ScalarClass::of(ty).filter(|_| has_scalars).map(|class| class.name),
    }
}

fn default_of_spgist(ty: &SqlType) -> Option<&'static str> {
    match ty {
        SqlType::Range(_) => Some("range_ops"),
        SqlType::Inet | SqlType::Cidr => Some("inet_ops"),
        SqlType::Text | SqlType::Varchar(_) => Some("text_ops"),
        SqlType::Geometry(Shape::Point) => Some("quad_point_ops"),
        SqlType::Geometry(Shape::Box) => Some("box_ops"),
        SqlType::Geometry(Shape::Polygon) => Some("poly_ops"),
        _ => None,
    }
}
