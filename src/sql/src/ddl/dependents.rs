//! What cannot be without a type, a text search object or an extension: columns, indexes, views, and the expressions that tables keep.

use super::domains::full_name;
use super::drop::{depends, drop_views};
use super::foreign_key::cascades;
use super::type_texts::{names_type, view_names_type};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlType};
use quiver_cluster::{Column, ConstraintKind, Database, Domain, Index, Table, UserType, View, enum_within};
use quiver_functions::quote_ident;
use quiver_parser::Statement;
use std::sync::Arc;

/// Tells what needs an object.
pub(super) struct Needs<'a> {
    /// The name of a column's type, if that is the object or is made of it.
    pub(super) column: &'a dyn Fn(&Column) -> Option<String>,
    /// Whether a stored expression of a table does.
    pub(super) expression: &'a dyn Fn(&Arc<Table>, &str) -> Result<bool>,
    /// Whether an index does, apart from its expressions.
    pub(super) index: &'a dyn Fn(&Table, &Index) -> bool,
    pub(super) view: &'a dyn Fn(&View) -> Result<bool>,
}

/// Whatever depends on an object.
pub(super) struct Dependents {
    objects: Vec<Dependent>,
    views: Vec<Arc<View>>,
    /// The kind of the object, such as `type`.
    noun: &'static str,
    name: String,
}

struct Dependent {
    /// `column a of table t`.
    what: String,
    /// The object, or the type of arrays of it.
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
        let mut found = Dependents::of_type(ctx, &ty.ty.name, of_type, concerns, |view| view.has_type(oid))?;
        found.add_attributes(&ctx.txn.database(), |ty| enum_within(ty) == Some(oid));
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
        Dependents::of_type(ctx, &name, of_type, concerns, |_| false)
    }

    pub(super) fn of_type(
        ctx: &StatementContext<'_>,
        name: &str,
        of_type: impl Fn(&Column) -> Option<String>,
        concerns: impl Fn(&Table) -> bool,
        has_type: impl Fn(&View) -> bool,
    ) -> Result<Dependents> {
        let database = ctx.txn.database();
        let needs = Needs {
            column: &of_type,
            expression: &|_, sql| names_type(&database, name, sql),
            index: &|_, _| false,
            view: &|view| Ok(has_type(view) || view_names_type(&database, name, view)?),
        };
        Dependents::find(ctx, "type", name, &needs, concerns)
    }

    /// Of any object, among all views and some tables.
    pub(super) fn find(
        ctx: &StatementContext<'_>,
        noun: &'static str,
        name: &str,
        needs: &Needs<'_>,
        concerns: impl Fn(&Table) -> bool,
    ) -> Result<Dependents> {
        let database = ctx.txn.database();
        let mut found = Dependents { objects: Vec::new(), views: Vec::new(), noun, name: name.to_owned() };
        for view in database.views.values() {
            if (needs.view)(view)? {
                found.views.push(view.clone());
            }
        }
        for table in database.tables.values().filter(|table| concerns(table)) {
            found.objects.extend(of_table(&database, table, name, needs)?);
        }
        Ok(found)
    }

    /// Adds an object with the statement that drops it.
    pub(super) fn add(&mut self, what: String, dropped_by: String) {
        self.objects.push(Dependent { what, of: self.name.clone(), dropped_by });
    }

    /// Adds the attributes of composite types whose types `is_dependent` accepts.
    pub(super) fn add_attributes(&mut self, database: &Database, is_dependent: impl Fn(&SqlType) -> bool) {
        for composite in database.composites.values() {
            let schema = database.schemas.get(&composite.schema).map_or("", |schema| &schema.name);
            let alter = format!("ALTER TYPE {}.{}", quote_ident(schema), quote_ident(&composite.name));
            for (name, _) in composite.row.fields.iter().filter(|(_, ty)| is_dependent(ty)) {
                self.add(
                    format!("column {name} of composite type {}", composite.name),
                    format!("{alter} DROP ATTRIBUTE {}", quote_ident(name)),
                );
            }
        }
    }

    /// Describes one of the dependents, if there are any.
    pub(super) fn first(&self) -> Option<String> {
        self.objects
            .first()
            .map(|it| it.what.clone())
            .or_else(|| Some(format!("view {}", self.views.first()?.name)))
    }

    /// Adds the defaults and constraints of domains whose expressions `is_dependent` accepts.
    pub(super) fn add_domains(
        &mut self,
        database: &Database,
        is_dependent: impl Fn(&Domain, &str) -> Result<bool>,
    ) -> Result<()> {
        for domain in database.domains.values() {
            let schema = database.schemas.get(&domain.schema).map_or("", |schema| &schema.name);
            let alter = format!("ALTER DOMAIN {}.{}", quote_ident(schema), quote_ident(&domain.name));
            if domain.default.as_deref().map_or(Ok(false), |sql| is_dependent(domain, sql))? {
                self.add(format!("default value for type {}", domain.name), format!("{alter} DROP DEFAULT"));
            }
            for check in &domain.checks {
                if is_dependent(domain, &check.sql)? {
                    let dropped_by =
                        format!("{alter} DROP CONSTRAINT IF EXISTS {}", quote_ident(&check.name));
                    self.add(format!("constraint {}", check.name), dropped_by);
                }
            }
        }
        Ok(())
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
            let lines = all.iter().map(|(what, of)| format!("{what} depends on {} {of}", self.noun));
            let detail = lines.collect::<Vec<_>>().join("\n");
            return Err(depends(&format!("{} {}", self.noun, self.name)).with_detail(detail));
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
            Box::pin(super::dispatch(ctx, &statement)).await?;
        }
        ctx.notices.truncate(said);
        Ok(())
    }
}

fn of_table(
    database: &Database,
    table: &Arc<Table>,
    name: &str,
    needs: &Needs<'_>,
) -> Result<Vec<Dependent>> {
    let (of_type, is_needed_by) = (needs.column, |sql: &str| (needs.expression)(table, sql));
    let schema = database.schemas.get(&table.schema).map(|it| it.name.clone()).unwrap_or_default();
    let full = format!("{}.{}", quote_ident(&schema), quote_ident(&table.name));
    let mut found = Vec::new();
    let mut push = |what: String, of: &str, dropped_by: String| {
        found.push(Dependent { what, of: of.to_owned(), dropped_by });
    };
    let mut is_needed_by_key = super::partitions::key_columns(table)
        .any(|id| of_type(&table.columns[usize::from(id.0) - 1]).is_some());
    for text in table.partition_keys().iter().filter_map(|key| key.expression.as_ref()) {
        is_needed_by_key |= is_needed_by(&text.sql)?;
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
        let is_named = |sql: &Option<String>| sql.as_deref().map_or(Ok(false), is_needed_by);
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
            && is_needed_by(sql)?
        {
            let quoted = quote_ident(&constraint.name);
            let what = format!("constraint {} on table {}", constraint.name, table.name);
            push(what, name, format!("ALTER TABLE IF EXISTS {full} DROP CONSTRAINT IF EXISTS {quoted}"));
        }
    }
    for index in table.indexes.iter().filter(|it| table.parent_index(it.id).is_none()) {
        let named = index.texts().map(|text| is_needed_by(&text.sql)).collect::<Result<Vec<_>>>()?;
        if named.contains(&true) || (needs.index)(table, index) {
            let dropped_by =
                format!("DROP INDEX IF EXISTS {}.{}", quote_ident(&schema), quote_ident(&index.name));
            push(format!("index {}", index.name), name, dropped_by);
        }
    }
    Ok(found)
}
