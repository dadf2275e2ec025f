//! What cannot be without a type: columns of it, views, and expressions that tables keep and that name it.

use super::domains::full_name;
use super::drop::{depends, drop_objects, drop_views};
use super::foreign_key::cascades;
use super::relation::alter_relation;
use super::type_texts::{names_type, view_names_type};
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_cluster::{Column, ConstraintKind, Database, Domain, Table, UserType, View, enum_within};
use quiver_functions::quote_ident;
use quiver_parser::Statement;
use quiver_parser::ddl::Ddl;
use std::sync::Arc;

/// Whatever depends on a type.
pub(super) struct Dependents {
    objects: Vec<Dependent>,
    views: Vec<Arc<View>>,
    /// The type.
    name: String,
}

struct Dependent {
    /// `column a of table t`.
    what: String,
    /// The type, or that of arrays of it.
    of: String,
    /// The statement that drops it.
    dropped_by: String,
}

impl Dependents {
    /// Of an enum type, among some tables.
    pub(super) fn of_enum(
        ctx: &StatementContext<'_>,
        ty: &UserType,
        concerns: impl Fn(&Table) -> bool,
    ) -> Result<Dependents> {
        let oid = ty.ty.oid;
        let of_type = |column: &Column| (enum_within(&column.ty) == Some(oid)).then(|| column.ty.to_string());
        let mut found = Dependents::find(ctx, &ty.ty.name, of_type, concerns, |view| view.has_type(oid))?;
        // The type of arrays comes first, as it goes first.
        found.objects.sort_by_key(|it| it.of == found.name);
        Ok(found)
    }

    /// Of a domain.
    pub(super) fn of_domain(
        ctx: &StatementContext<'_>,
        domain: &Domain,
        concerns: impl Fn(&Table) -> bool,
    ) -> Result<Dependents> {
        let name = full_name(&ctx.txn.database(), domain);
        let of_type = |column: &Column| (column.domain == Some(domain.oid)).then(|| name.clone());
        Dependents::find(ctx, &name, of_type, concerns, |_| false)
    }

    fn find(
        ctx: &StatementContext<'_>,
        name: &str,
        of_type: impl Fn(&Column) -> Option<String>,
        concerns: impl Fn(&Table) -> bool,
        has_type: impl Fn(&View) -> bool,
    ) -> Result<Dependents> {
        let database = ctx.txn.database();
        let mut found = Dependents { objects: Vec::new(), views: Vec::new(), name: name.to_owned() };
        for view in database.views.values() {
            if has_type(view) || view_names_type(&database, name, view)? {
                found.views.push(view.clone());
            }
        }
        for table in database.tables.values().filter(|table| concerns(table)) {
            found.objects.extend(of_table(&database, table, name, &of_type)?);
        }
        Ok(found)
    }

    /// Drops them; 2BP01 without CASCADE.
    pub(super) async fn drop(self, ctx: &mut StatementContext<'_>, cascade: bool) -> Result<()> {
        let of_tables = self.objects.iter().map(|it| (it.what.clone(), &it.of));
        let of_views = self.views.iter().map(|view| (format!("view {}", view.name), &self.name));
        let all: Vec<(String, &String)> = of_tables.chain(of_views).collect();
        if all.is_empty() {
            return Ok(());
        }
        if !cascade {
            let lines = all.iter().map(|(what, of)| format!("{what} depends on type {of}"));
            let detail = lines.collect::<Vec<_>>().join("\n");
            return Err(depends(&format!("type {}", self.name)).with_detail(detail));
        }
        ctx.notices.push(cascades(all.into_iter().map(|(what, _)| what).collect()));
        let said = ctx.notices.len();
        drop_views(ctx, &self.views).await?;
        // Tables go first: the key of a partition may keep its parent from dropping a column.
        let (tables, parts): (Vec<_>, Vec<_>) =
            self.objects.into_iter().partition(|it| it.what.starts_with("table "));
        for dependent in tables.into_iter().chain(parts) {
            let parsed = quiver_parser::parse(&dependent.dropped_by)?.pop().map(|parsed| parsed.statement);
            let Some(Statement::Ddl(statement)) = parsed else { continue };
            match &*statement {
                Ddl::AlterRelation(alter) => drop(alter_relation(ctx, alter).await?),
                Ddl::Drop(it) => drop(drop_objects(ctx, it.kind, it.if_exists, &it.names, it.cascade).await?),
                _ => {}
            }
        }
        ctx.notices.truncate(said);
        Ok(())
    }
}

fn of_table(
    database: &Database,
    table: &Table,
    name: &str,
    of_type: &impl Fn(&Column) -> Option<String>,
) -> Result<Vec<Dependent>> {
    let schema = database.schemas.get(&table.schema).map(|it| it.name.clone()).unwrap_or_default();
    let full = format!("{}.{}", quote_ident(&schema), quote_ident(&table.name));
    let mut found = Vec::new();
    let mut push = |what: String, of: &str, dropped_by: String| {
        found.push(Dependent { what, of: of.to_owned(), dropped_by });
    };
    let mut is_needed_by_key = super::partitions::key_columns(table)
        .any(|id| of_type(&table.columns[usize::from(id.0) - 1]).is_some());
    for text in table.partition_keys().iter().filter_map(|key| key.expression.as_ref()) {
        is_needed_by_key |= names_type(database, name, &text.sql)?;
    }
    if is_needed_by_key {
        push(format!("table {}", table.name), name, format!("DROP TABLE IF EXISTS {full} CASCADE"));
        return Ok(found);
    }
    // A partition loses its columns, and the constraints and indexes that it inherits, with its parent.
    for column in table.columns.iter().filter(|column| !column.dropped) {
        if table.partition_of.is_some() && (of_type(column).is_some() || column.generated.is_some()) {
            continue;
        }
        let quoted = quote_ident(&column.name);
        let what = format!("column {} of table {}", column.name, table.name);
        let is_named =
            |sql: &Option<String>| sql.as_ref().map_or(Ok(false), |sql| names_type(database, name, sql));
        if let Some(ty) = of_type(column) {
            push(what, &ty, format!("ALTER TABLE IF EXISTS {full} DROP COLUMN IF EXISTS {quoted} CASCADE"));
        } else if is_named(&column.generated)? {
            push(what, name, format!("ALTER TABLE IF EXISTS {full} DROP COLUMN IF EXISTS {quoted} CASCADE"));
        } else if is_named(&column.default.as_ref().map(|default| default.sql.clone()))? {
            let dropped_by = format!("ALTER TABLE IF EXISTS {full} ALTER COLUMN {quoted} DROP DEFAULT");
            push(format!("default value for {what}"), name, dropped_by);
        }
    }
    for constraint in table.constraints.iter().filter(|it| table.parent_constraint(it.id).is_none()) {
        if let ConstraintKind::Check { sql, .. } = &constraint.kind
            && names_type(database, name, sql)?
        {
            let quoted = quote_ident(&constraint.name);
            let what = format!("constraint {} on table {}", constraint.name, table.name);
            push(what, name, format!("ALTER TABLE IF EXISTS {full} DROP CONSTRAINT IF EXISTS {quoted}"));
        }
    }
    for index in table.indexes.iter().filter(|it| table.parent_index(it.id).is_none()) {
        let texts = index.columns.iter().filter_map(|key| key.expression.as_ref()).chain(&index.predicate);
        let named = texts.map(|text| names_type(database, name, &text.sql)).collect::<Result<Vec<_>>>()?;
        if named.contains(&true) {
            let dropped_by =
                format!("DROP INDEX IF EXISTS {}.{}", quote_ident(&schema), quote_ident(&index.name));
            push(format!("index {}", index.name), name, dropped_by);
        }
    }
    Ok(found)
}
