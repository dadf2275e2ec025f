//! Writes the DDL for local tables and columns like the publisher's. Only the types and the key are taken over, because the publisher
//! does not tell when its other constraints change.

use crate::publisher::{Published, RemoteColumn, quoted};
use datafusion::sql::sqlparser::ast::Expr;
use quiver_analyzer::bind::TypeNames;
use quiver_catalog::Database;
use quiver_functions::quote_literal;
use std::sync::Arc;

/// The types of extensions, which the publisher may have installed in any schema.
const OF_EXTENSIONS: [&str; 5] = ["vector", "halfvec", "sparsevec", "citext", "hstore"];

impl RemoteColumn {
    /// The local type as SQL, or `None` if Quiver lacks it. The statements that must run before it is used are added to `needed`.
    pub(super) fn local_type(&self, database: &Arc<Database>, needed: &mut Vec<String>) -> Option<String> {
        let (schema, name, labels) = &self.item;
        let brackets = if self.is_array { "[]" } else { "" };
        let stored = |text: &str| {
            let Ok(Expr::Cast { data_type, .. }) = quiver_parser::parse_expression(&format!("NULL::{text}"))
            else {
                return None;
            };
            TypeNames::new(database.clone(), Vec::new())
                .stored_type(&data_type)
                .ok()
                .map(|_| data_type.to_string())
        };
        let mut need = |sql: String| needed.extend((!needed.contains(&sql)).then_some(sql));
        if let Some(labels) = labels {
            let ty = format!("{}.{}", quoted(schema), quoted(name));
            if stored(&ty).is_none() {
                database.schema_named(schema).is_none().then(|| need(create_schema(schema)));
                need(format!(
                    "CREATE TYPE {ty} AS ENUM ({})",
                    labels.iter().map(|it| quote_literal(it)).collect::<Vec<_>>().join(", ")
                ));
            }
            return Some(format!("{ty}{brackets}"));
        }
        if matches!(name.as_str(), "citext" | "hstore") && !database.extensions.contains_key(name) {
            need(format!("CREATE EXTENSION {name}"));
            return Some(format!("{name}{brackets}"));
        }
        match self.ty.rsplit_once('.') {
            Some((_, ty)) if OF_EXTENSIONS.contains(&name.as_str()) => stored(ty),
            _ => stored(&self.ty),
        }
    }
}

fn create_schema(name: &str) -> String {
    format!("CREATE SCHEMA {}", quoted(name))
}

impl Published {
    /// The statements that create the local table, and a notice for each column that is stored as text.
    pub(crate) fn definition(
        &self,
        database: &Arc<Database>,
        columns: &[RemoteColumn],
    ) -> (Vec<String>, Vec<String>) {
        let (mut statements, mut notes, mut parts) = (Vec::new(), Vec::new(), Vec::new());
        statements.extend(database.schema_named(&self.schema).is_none().then(|| create_schema(&self.schema)));
        for column in columns {
            let ty = column.local_type(database, &mut statements).unwrap_or_else(|| {
                notes.push(format!(
                    "column \"{}\" of table \"{}\" has type {}, which is stored as text",
                    column.name, self.name, column.ty
                ));
                "text".to_owned()
            });
            parts.push(format!("{} {ty}", quoted(&column.name)));
        }
        let mut key: Vec<_> = columns.iter().filter_map(|it| Some((it.key?, quoted(&it.name)))).collect();
        key.sort();
        if key.first().is_some_and(|((_, count), _)| *count == key.len()) {
            parts.push(format!(
                "PRIMARY KEY ({})",
                key.into_iter().map(|(_, name)| name).collect::<Vec<_>>().join(", ")
            ));
        }
        statements.push(format!(
            "CREATE TABLE {}.{} ({})",
            quoted(&self.schema),
            quoted(&self.name),
            parts.join(", ")
        ));
        (statements, notes)
    }
}
