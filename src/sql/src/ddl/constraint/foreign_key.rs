//! Adds foreign keys, and drops those that depend on a dropped table, column or index.

use super::TableMaker;
use crate::ddl::drop::depends;
use crate::ddl::names::{choose, cut, split, table_of_kind};
use crate::ddl::tables::changes::Changes;
use datafusion::sql::sqlparser::ast::{self, Ident};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Constraint, ConstraintKind, ForeignKey, Index, ReferentialAction, Referrer, Table};
use quiver_parser::ddl::ForeignKeyDefinition;
use quiver_parser::folded;
use quiver_pg_catalog::live_columns;
use quiver_types::catalog::{Reach, can_coerce};
use quiver_types::oids::type_oid;
use quiver_types::{is_text, without_modifier};
use quiver_wire::notice::Notice;
use std::sync::Arc;

impl TableMaker {
    /// Adds a foreign key. If `validated` is set, existing rows are checked.
    pub(in crate::ddl) fn add_foreign_key(
        &mut self,
        ctx: &mut StatementContext<'_>,
        name: Option<String>,
        definition: &ForeignKeyDefinition,
        validated: bool,
    ) -> Result<()> {
        let (own, parent) = (&definition.columns, self.parent(ctx, &definition.table)?);
        let columns = own.iter().map(|name| column_named(&self.table, name)).collect::<Result<Vec<_>>>()?;
        let (referenced, index) = referenced(&parent, &definition.referenced)?;
        if columns.len() != referenced.len() {
            let message = "number of referencing and referenced columns for foreign key disagree";
            return Err(Error::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        let name = match name {
            Some(name) => self.check_constraint_name(&name).map(|()| name)?,
            None => {
                let names: Vec<String> = own.iter().map(folded).collect();
                choose(&self.table.name, &names.join("_"), "fkey", |name| self.has_constraint(name))
            }
        };
        for (own, other) in columns.iter().zip(&referenced) {
            check_types(&name, column_of(&self.table, *own), column_of(&parent, *other))?;
        }
        if columns.iter().any(|column| column_of(&self.table, *column).generated.is_some()) {
            check_generated(definition)?;
        }
        let key = ForeignKey {
            set_columns: self.set_columns(&definition.set_columns, &columns)?,
            columns,
            table: parent.id,
            index,
            referenced,
            match_full: definition.match_full,
            on_delete: definition.on_delete,
            on_update: definition.on_update,
            deferrable: definition.deferrable,
            deferred: definition.deferred,
            validated,
        };
        let id = ctx.txn.new_oid();
        let referrer = Referrer { table: self.table.id, constraint: id };
        match self.table.id == parent.id {
            true => self.table.referrers.push(referrer),
            false => self.others.table(parent.id).into_iter().for_each(|it| it.referrers.push(referrer)),
        }
        self.table.constraints.push(Constraint { id, name, kind: ConstraintKind::ForeignKey(key) });
        if validated {
            self.new_foreign_keys.push(id);
        }
        Ok(())
    }

    /// ALTER CONSTRAINT, which changes when a foreign key is checked.
    pub(in crate::ddl) fn alter_foreign_key(
        &mut self,
        name: &str,
        deferrable: bool,
        deferred: bool,
    ) -> Result<()> {
        let subject = format!("constraint \"{name}\" of relation \"{}\"", self.table.name);
        match self.table.constraints.iter_mut().find(|it| it.name == name).map(|it| &mut it.kind) {
            Some(ConstraintKind::ForeignKey(key)) => {
                (key.deferrable, key.deferred) = (deferrable, deferred);
                Ok(())
            }
            Some(_) => Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{subject} is not a foreign key constraint"),
            )),
            None => Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("{subject} does not exist"))),
        }
    }

    /// The referenced table, which may be the one being created.
    fn parent(&self, ctx: &StatementContext<'_>, name: &ast::ObjectName) -> Result<Arc<Table>> {
        let name = split(ctx, name)?;
        if name.name == self.table.name {
            let (database, own) = (ctx.txn.database(), self.table.schema);
            let path = name.schema.clone().map_or_else(|| ctx.settings.search_path(), |schema| vec![schema]);
            let first = path
                .iter()
                .filter_map(|schema| database.schema_named(schema))
                .map(|schema| schema.id)
                .find(|id| *id == own || database.table_named(*id, &name.name).is_some());
            // Released versions accept a table's bare name although its schema is not in the search path.
            if first.map_or(name.schema.is_none(), |id| id == own) {
                return Ok(Arc::new(self.table.clone()));
            }
        }
        let found = table_of_kind(ctx, &name, false)?;
        Ok(if found.id == self.table.id { Arc::new(self.table.clone()) } else { found })
    }

    /// The columns of `SET NULL (…)`.
    fn set_columns(&self, names: &[Ident], columns: &[ColumnId]) -> Result<Vec<ColumnId>> {
        let named = names.iter().map(|name| {
            let id = column_named(&self.table, name)?;
            if !columns.contains(&id) {
                let name = folded(name);
                let message = format!(
                    "column \"{name}\" referenced in ON DELETE SET action must be part of foreign key"
                );
                return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message));
            }
            Ok(id)
        });
        let (mut named, mut seen) = (named.collect::<Result<Vec<_>>>()?, std::collections::BTreeSet::new());
        named.retain(|id| seen.insert(*id));
        Ok(named)
    }
}

fn column_named(table: &Table, name: &Ident) -> Result<ColumnId> {
    let name = cut(&folded(name));
    let found = live_columns(table).into_iter().find(|column| column.name == name);
    found.map(|column| column.id).ok_or_else(|| {
        if crate::ddl::tables::column_checks::is_system_column(&name) {
            return Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "system columns cannot be used in foreign keys",
            );
        }
        let message = format!("column \"{name}\" referenced in foreign key constraint does not exist");
        Error::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

/// Fails with 42804 unless a column's type is comparable with that of the column it references.
fn check_types(constraint: &str, own: &quiver_catalog::Column, other: &quiver_catalog::Column) -> Result<()> {
    if are_comparable(&own.ty, &other.ty) {
        return Ok(());
    }
    let detail = format!(
        "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
        own.name, other.name, own.ty, other.ty
    );
    let message = format!("foreign key constraint \"{constraint}\" cannot be implemented");
    Err(Error::new(SqlState::DATATYPE_MISMATCH, message).with_detail(detail))
}

/// Checks the column types of every foreign key from or to a table in which a column changes its type; 42804 on a mismatch.
pub(in crate::ddl) fn check_all_types(ctx: &StatementContext<'_>, table: &Table) -> Result<()> {
    let database = ctx.txn.database();
    let as_it_will_be = |id| match id == table.id {
        true => Some(table),
        false => database.tables.get(&id).map(|found| &**found),
    };
    let others = table.referrers.iter().map(|referrer| referrer.table);
    for child in others.chain([table.id]).filter_map(as_it_will_be) {
        for (constraint, key) in child.foreign_keys() {
            let Some(parent) = as_it_will_be(key.table).filter(|_| [child.id, key.table].contains(&table.id))
            else {
                continue;
            };
            for (own, other) in key.columns.iter().zip(&key.referenced) {
                check_types(&constraint.name, column_of(child, *own), column_of(parent, *other))?;
            }
        }
    }
    Ok(())
}

fn column_of(table: &Table, id: ColumnId) -> &quiver_catalog::Column {
    &table.columns[usize::from(id.0) - 1]
}

/// The columns referred to, those of the primary key if none are named, and their unique index.
fn referenced(parent: &Table, names: &[Ident]) -> Result<(Vec<ColumnId>, IndexId)> {
    if names.is_empty() {
        let primary = parent.constraints.iter().find_map(|constraint| match constraint.kind {
            ConstraintKind::PrimaryKey { index } => Some(index),
            _ => None,
        });
        let index = parent.indexes.iter().find(|index| Some(index.id) == primary);
        let index = index.ok_or_else(|| {
            let message = format!("there is no primary key for referenced table \"{}\"", parent.name);
            Error::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        return Ok((index.columns.iter().map(|key| key.column).collect(), index.id));
    }
    let columns = names.iter().map(|name| column_named(parent, name)).collect::<Result<Vec<_>>>()?;
    let is_key = |index: &&Index| {
        index.unique
            && index.predicate.is_none()
            && index.columns.len() == columns.len()
            && index.columns.iter().all(|key| columns.contains(&key.column))
            && columns.iter().all(|column| index.columns.iter().any(|key| key.column == *column))
    };
    let index = parent.indexes.iter().find(is_key).ok_or_else(|| {
        let message = format!(
            "there is no unique constraint matching given keys for referenced table \"{}\"",
            parent.name
        );
        Error::new(SqlState::INVALID_FOREIGN_KEY, message)
    })?;
    Ok((columns, index.id))
}

/// Fails with 42601 for actions that would write to a generated column.
fn check_generated(definition: &ForeignKeyDefinition) -> Result<()> {
    use ReferentialAction::{Cascade, SetDefault, SetNull};
    let refused = match (definition.on_delete, definition.on_update) {
        (_, Cascade | SetNull | SetDefault) => "UPDATE",
        (SetNull | SetDefault, _) => "DELETE",
        _ => return Ok(()),
    };
    let message =
        format!("invalid ON {refused} action for foreign key constraint containing generated column");
    Err(Error::new(SqlState::SYNTAX_ERROR, message))
}

/// Whether values of the two types can be equal, by an operator of one index.
fn are_comparable(own: &SqlType, other: &SqlType) -> bool {
    use SqlType::{Date, Float4, Float8, Int2, Int4, Int8, Timestamp, Timestamptz};
    let (own, other) = (without_modifier(own), without_modifier(other));
    let families: [&dyn Fn(&SqlType) -> bool; 4] = [
        &|ty| matches!(ty, Int2 | Int4 | Int8),
        &|ty| matches!(ty, Float4 | Float8),
        &|ty| matches!(ty, Date | Timestamp(_) | Timestamptz(_)),
        &is_text,
    ];
    own == other
        || families.iter().any(|family| family(&own) && family(&other))
        || !own.has_canonical_form() && can_coerce(type_oid(&own), type_oid(&other), Reach::Implicit)
}

/// Takes a foreign key of a table off the list of the table that it refers to.
pub(in crate::ddl) fn forget(changes: &mut Changes, table: TableId, constraint: &Constraint) {
    if let ConstraintKind::ForeignKey(key) = &constraint.kind
        && let Some(parent) = changes.table(key.table)
    {
        parent.referrers.retain(|it| (it.table, it.constraint) != (table, constraint.id));
    }
}

/// An object that is being dropped, with its descriptions for error messages.
pub(in crate::ddl) struct Going<'a> {
    /// The object that the statement drops, such as `table users`.
    pub what: String,
    /// The object that foreign keys depend on: the dropped object itself or one of its indexes.
    pub needed: String,
    /// The table that the object belongs to.
    pub table: &'a Table,
}

/// Drops the foreign keys of surviving tables that reference the dropped object. Fails without CASCADE.
pub(in crate::ddl) fn drop_referrers(
    ctx: &mut StatementContext<'_>,
    changes: &mut Changes,
    going: &Going<'_>,
    is_needed: impl Fn(&ForeignKey) -> bool,
    tables: &[TableId],
    cascade: bool,
) -> Result<()> {
    let database = ctx.txn.database();
    let mut dropped = Vec::new();
    for referrer in going.table.referrers.iter().filter(|referrer| !tables.contains(&referrer.table)) {
        let Some(table) = database.tables.get(&referrer.table) else { continue };
        let found = table.foreign_keys().find(|(constraint, _)| constraint.id == referrer.constraint);
        if let Some((constraint, _)) = found.filter(|(_, key)| is_needed(key)) {
            dropped.push((*referrer, format!("constraint {} on table {}", constraint.name, table.name)));
        }
    }
    if dropped.is_empty() {
        return Ok(());
    }
    if !cascade {
        let detail: Vec<String> =
            dropped.iter().map(|(_, name)| format!("{name} depends on {}", going.needed)).collect();
        return Err(depends(&going.what).with_detail(detail.join("\n")));
    }
    for (referrer, _) in &dropped {
        if let Some(table) = changes.table(referrer.table) {
            table.constraints.retain(|constraint| constraint.id != referrer.constraint);
        }
        if let Some(parent) = changes.table(going.table.id) {
            parent.referrers.retain(|other| other != referrer);
        }
    }
    ctx.notices.push(cascades(dropped.into_iter().map(|(_, name)| name).collect()));
    Ok(())
}

/// The "drop cascades to …" notice for these objects.
pub(in crate::ddl) fn cascades(names: Vec<String>) -> Notice {
    match names.as_slice() {
        [only] => Notice::new(SqlState::SUCCESSFUL_COMPLETION, format!("drop cascades to {only}")),
        several => {
            let lines: Vec<String> = several.iter().map(|name| format!("drop cascades to {name}")).collect();
            let message = format!("drop cascades to {} other objects", several.len());
            Notice { detail: Some(lines.join("\n")), ..Notice::new(SqlState::SUCCESSFUL_COMPLETION, message) }
        }
    }
}
