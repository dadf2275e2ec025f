//! Gives a partition the indexes and constraints of its parent. An equivalent one that the partition already has is linked to the parent's, and
//! any other is copied. The copy of a foreign key is not listed among the referrers of the table that it refers to, because the parent's is.

use crate::ddl::constraint::TableMaker;
use crate::ddl::constraint::foreign_key::forget;
use crate::ddl::drop::drop_referrers_of_index;
use crate::ddl::index::key::{self, key_names};
use crate::ddl::names::choose;
use crate::ddl::tables::validation::validate;
use crate::dml::verify;
use quiver_analyzer::bind::{Binder, Clause};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState};
use quiver_catalog::{
    Constraint, ConstraintKind, ForeignKey, Index, IndexMethod, IndexText, KeyColumn, PartitionOf, Table,
};
use quiver_parser::parse_expression;
use quiver_wire::notice::Notice;
use std::mem::discriminant;

pub(super) fn place_of(partition: &mut Table) -> Result<&mut PartitionOf> {
    partition.partition_of.as_deref_mut().ok_or_else(|| Error::internal("a partition without a parent"))
}

/// The columns of a partition that correspond to some of its parent's. The 0 of an expression stays.
fn own_columns(partition: &Table, parent: &Table, columns: &[ColumnId]) -> Vec<ColumnId> {
    columns.iter().map(|id| partition.counterpart(parent, *id).map_or(ColumnId(0), |own| own.id)).collect()
}

/// An index of the parent over the partition's columns.
fn own_index(partition: &Table, parent: &Table, index: &Index) -> Index {
    let text = |text: &IndexText| IndexText {
        columns: own_columns(partition, parent, &text.columns),
        ..text.clone()
    };
    let key = |key: &KeyColumn| KeyColumn {
        column: own_columns(partition, parent, &[key.column])[0],
        expression: key.expression.as_ref().map(text),
        ..key.clone()
    };
    Index {
        columns: index.columns.iter().map(key).collect(),
        predicate: index.predicate.as_ref().map(text),
        include: own_columns(partition, parent, &index.include),
        ..index.clone()
    }
}

/// Whether two texts are the same expression over a table's rows, however they are parenthesised.
pub(super) fn is_same_expression(ctx: &StatementContext<'_>, table: &Table, one: &str, other: &str) -> bool {
    let bound = |sql| {
        let schema = key::row(table).ok()?;
        Binder::new(ctx, &[]).expression(&parse_expression(sql).ok()?, &schema, Clause::IndexExpression).ok()
    };
    one == other || bound(one).is_some_and(|one| Some(one) == bound(other))
}

/// Whether an index of a partition serves the same searches as one of its parent. Build parameters may differ.
pub(super) fn is_equivalent(
    ctx: &StatementContext<'_>,
    partition: &Table,
    own: &Index,
    parent: &Table,
    index: &Index,
) -> bool {
    let wanted = own_index(partition, parent, index);
    let same_text = |one: &Option<IndexText>, other: &Option<IndexText>| match (one, other) {
        (Some(one), Some(other)) => is_same_expression(ctx, partition, &one.sql, &other.sql),
        _ => one.is_none() && other.is_none(),
    };
    let same_key = |(a, b): (&KeyColumn, &KeyColumn)| {
        (a.column, a.descending, a.nulls_first, &a.class) == (b.column, b.descending, b.nulls_first, &b.class)
            && a.exclusion == b.exclusion
            && same_text(&a.expression, &b.expression)
    };
    let same_method = match (&own.method, &wanted.method) {
        (IndexMethod::Vector { metric, kind }, IndexMethod::Vector { metric: theirs, kind: their_kind }) => {
            metric == theirs && discriminant(kind) == discriminant(their_kind)
        }
        (one, other) => one == other,
    };
    same_method
        && (own.unique, own.nulls_equal, &own.include) == (wanted.unique, wanted.nulls_equal, &wanted.include)
        && own.columns.len() == wanted.columns.len()
        && own.columns.iter().zip(&wanted.columns).all(same_key)
        && same_text(&own.predicate, &wanted.predicate)
}

/// Attaches an index of a partition, with its constraint, to an index of the parent.
pub(super) fn link_index(partition: &mut Table, own: IndexId, parent: &Table, index: IndexId) -> Result<()> {
    let constraints = parent
        .constraint_of(index)
        .zip(partition.constraint_of(own))
        .map(|(theirs, ours)| (theirs.id, ours.id));
    let place = place_of(partition)?;
    place.indexes.push((index, own));
    place.constraints.extend(constraints);
    Ok(())
}

fn conflict(name: &str, kind: &str, table: &Table) -> Error {
    let message =
        format!("constraint \"{name}\" conflicts with {kind} constraint on relation \"{}\"", table.name);
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

impl TableMaker {
    /// Whether a CHECK of a new partition repeats one that it has inherited, and so adds nothing.
    pub(in crate::ddl) fn merges_check(
        &self,
        ctx: &mut StatementContext<'_>,
        name: &str,
        sql: &str,
        no_inherit: bool,
    ) -> Result<bool> {
        let table = &self.table;
        let inherited =
            table.constraints.iter().find(|it| it.name == name && table.parent_constraint(it.id).is_some());
        let Some(ConstraintKind::Check { sql: theirs, .. }) = inherited.map(|it| &it.kind) else {
            return Ok(false);
        };
        if table.version > 0 || !is_same_expression(ctx, table, theirs, sql) {
            return Ok(false);
        }
        if no_inherit {
            return Err(conflict(name, "inherited", table));
        }
        let message = format!("merging constraint \"{name}\" with inherited definition");
        ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
        Ok(true)
    }

    /// Inherits the indexes and constraints of `parent` that the partition lacks and whose oids `is_wanted` accepts. Only a new index of the
    /// parent adopts an invalid one, as `adopts_invalid` says, because it can become invalid itself.
    pub(super) fn inherit(
        &mut self,
        ctx: &mut StatementContext<'_>,
        parent: &Table,
        adopts_invalid: bool,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Result<()> {
        for column in parent.columns.iter().filter(|column| column.not_null) {
            if let Some(own) =
                self.table.counterpart(parent, column.id).filter(|own| !own.not_null).map(|own| own.id)
            {
                self.column_mut(own).not_null = true;
                self.new_not_null.push(own);
            }
        }
        let linked = place_of(&mut self.table)?.clone();
        for index in parent.indexes.iter().filter(|index| is_wanted(index.id.0)) {
            if linked.indexes.iter().all(|(theirs, _)| *theirs != index.id) {
                self.inherit_index(ctx, parent, index, adopts_invalid)?;
            }
        }
        for constraint in parent.constraints.iter().filter(|constraint| is_wanted(constraint.id)) {
            let own = match &constraint.kind {
                _ if linked.constraints.iter().any(|(theirs, _)| *theirs == constraint.id) => continue,
                ConstraintKind::PrimaryKey { .. }
                | ConstraintKind::Unique { .. }
                | ConstraintKind::Exclusion { .. } => continue,
                ConstraintKind::Check { sql, columns, not_valid, .. } => {
                    let columns = own_columns(&self.table, parent, columns);
                    self.inherit_check(ctx, &constraint.name, sql, columns, *not_valid)?
                }
                ConstraintKind::ForeignKey(key) => {
                    self.inherit_foreign_key(ctx, parent, &constraint.name, key)
                }
            };
            place_of(&mut self.table)?.constraints.push((constraint.id, own));
        }
        Ok(())
    }

    fn inherit_index(
        &mut self,
        ctx: &mut StatementContext<'_>,
        parent: &Table,
        index: &Index,
        adopts_invalid: bool,
    ) -> Result<()> {
        let (table, constraint) = (&self.table, parent.constraint_of(index.id));
        let equivalent = table.indexes.iter().filter(|own| {
            table.parent_index(own.id).is_none()
                && (adopts_invalid || table.is_valid_index(own.id))
                && (constraint.is_none() || table.constraint_of(own.id).is_some())
                && is_equivalent(ctx, table, own, parent, index)
        });
        // Keys that differ only in collations with the same order, such as "C" and "POSIX", are equivalent too.
        let existing =
            equivalent.min_by_key(|own| own.texts().map(|it| &it.sql).ne(index.texts().map(|it| &it.sql)));
        if let Some(own) = existing.map(|own| own.id) {
            return link_index(&mut self.table, own, parent, index.id);
        }
        let is_primary = |it: &Constraint| matches!(it.kind, ConstraintKind::PrimaryKey { .. });
        let id = IndexId(ctx.txn.new_oid());
        let (columns, suffix, kind) = match constraint {
            Some(it) if is_primary(it) && table.constraints.iter().any(is_primary) => {
                let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
                return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            Some(it) if is_primary(it) => {
                (String::new(), "pkey", Some(ConstraintKind::PrimaryKey { index: id }))
            }
            Some(_) => (key_names(parent, index), "key", Some(ConstraintKind::Unique { index: id })),
            None => (key_names(parent, index), "idx", None),
        };
        let name =
            choose(&table.name, &columns, suffix, |name| self.is_taken(name) || self.has_constraint(name));
        let own = Index { id, name: name.clone(), ..own_index(table, parent, index) };
        self.table.indexes.push(own);
        self.table.constraints.extend(kind.map(|kind| Constraint { id: ctx.txn.new_oid(), name, kind }));
        self.new_keys.extend(index.unique.then_some(id));
        link_index(&mut self.table, id, parent, index.id)
    }

    /// Returns the oid of the partition's constraint.
    fn inherit_check(
        &mut self,
        ctx: &mut StatementContext<'_>,
        name: &str,
        sql: &str,
        columns: Vec<ColumnId>,
        not_valid: bool,
    ) -> Result<u32> {
        if let Some(own) = self.table.constraints.iter().find(|own| own.name == name) {
            if matches!(&own.kind, ConstraintKind::Check { sql: ours, .. } if is_same_expression(ctx, &self.table, ours, sql))
            {
                return match own.kind {
                    ConstraintKind::Check { no_inherit: true, .. } => {
                        Err(conflict(name, "non-inherited", &self.table))
                    }
                    // The parent's constraint is valid only if the rows of all partitions satisfy it.
                    ConstraintKind::Check { not_valid: true, .. } if !not_valid => {
                        let id = own.id;
                        validate(self, name).map(|()| id)
                    }
                    _ => Ok(own.id),
                };
            }
            let message =
                format!("constraint \"{name}\" for relation \"{}\" already exists", self.table.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let (id, kind) = (
            ctx.txn.new_oid(),
            ConstraintKind::Check { sql: sql.to_owned(), columns, not_valid, no_inherit: false },
        );
        self.table.constraints.push(Constraint { id, name: name.to_owned(), kind });
        self.new_checks.extend((!not_valid).then(|| name.to_owned()));
        Ok(id)
    }

    /// Returns the oid of the partition's constraint.
    fn inherit_foreign_key(
        &mut self,
        ctx: &mut StatementContext<'_>,
        parent: &Table,
        name: &str,
        key: &ForeignKey,
    ) -> u32 {
        let table = &self.table;
        let (columns, set_columns) =
            (own_columns(table, parent, &key.columns), own_columns(table, parent, &key.set_columns));
        let kind = ConstraintKind::ForeignKey(ForeignKey { columns, set_columns, ..key.clone() });
        if let Some(own) =
            table.constraints.iter().find(|own| own.kind == kind && table.parent_constraint(own.id).is_none())
        {
            forget(&mut self.others, table.id, own);
            return own.id;
        }
        let name = match self.has_constraint(name) {
            true => {
                let names = key.columns.iter().map(|id| parent.columns[usize::from(id.0) - 1].name.as_str());
                choose(&table.name, &names.collect::<Vec<_>>().join("_"), "fkey", |name| {
                    self.has_constraint(name)
                })
            }
            false => name.to_owned(),
        };
        let id = ctx.txn.new_oid();
        self.table.constraints.push(Constraint { id, name, kind });
        self.new_foreign_keys.push(id);
        id
    }

    /// Drops what the partition has inherited from indexes and constraints that `parent` no longer has, and updates the copies of the others.
    pub(super) fn follow(
        &mut self,
        ctx: &mut StatementContext<'_>,
        parent: &Table,
        cascade: bool,
    ) -> Result<()> {
        let linked = place_of(&mut self.table)?.clone();
        let has_index = |id: IndexId| parent.indexes.iter().any(|index| index.id == id);
        for (_, own) in linked.indexes.iter().filter(|(theirs, _)| !has_index(*theirs)) {
            let Some(index) = self.table.indexes.iter().find(|index| index.id == *own) else { continue };
            drop_referrers_of_index(ctx, self, *own, format!("index {}", index.name), cascade)?;
            let constraint = self.table.constraint_of(*own).map(|constraint| constraint.id);
            self.table.constraints.retain(|it| Some(it.id) != constraint);
            self.table.indexes.retain(|index| index.id != *own);
        }
        let of_parent = |id: u32| parent.constraints.iter().find(|constraint| constraint.id == id);
        for (theirs, own) in linked.constraints {
            let Some(at) = self.table.constraints.iter().position(|it| it.id == own) else { continue };
            let Some(theirs) = of_parent(theirs) else {
                self.table.constraints.remove(at);
                continue;
            };
            let is_name_taken =
                self.table.constraints.iter().any(|it| it.id != own && it.name == theirs.name);
            let Constraint { name, kind, .. } = &mut self.table.constraints[at];
            match (kind, &theirs.kind) {
                (ConstraintKind::Check { .. }, _) if is_name_taken => {
                    let message = format!(
                        "constraint \"{}\" for relation \"{}\" already exists",
                        theirs.name, self.table.name
                    );
                    return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
                }
                (
                    ConstraintKind::Check { not_valid, .. },
                    ConstraintKind::Check { not_valid: is_lenient, .. },
                ) => {
                    name.clone_from(&theirs.name);
                    self.new_checks.extend((*not_valid && !is_lenient).then(|| name.clone()));
                    *not_valid &= *is_lenient;
                }
                (ConstraintKind::ForeignKey(own), ConstraintKind::ForeignKey(key)) => {
                    (own.deferrable, own.deferred) = (key.deferrable, key.deferred);
                }
                _ => {}
            }
        }
        let place = place_of(&mut self.table)?;
        place.indexes.retain(|(theirs, _)| has_index(*theirs));
        place.constraints.retain(|(theirs, _)| of_parent(*theirs).is_some());
        Ok(())
    }

    /// Stores an existing partition, and checks its rows against what it has inherited.
    pub(super) async fn store_partition(mut self, ctx: &mut StatementContext<'_>) -> Result<()> {
        let (id, before) = (self.table.id, ctx.txn.database());
        let (keys, foreign_keys) =
            (std::mem::take(&mut self.new_keys), std::mem::take(&mut self.new_foreign_keys));
        let (not_null, checks) =
            (std::mem::take(&mut self.new_not_null), std::mem::take(&mut self.new_checks));
        let edits = self.finish(ctx);
        ctx.txn.edit(edits).await?;
        let Some(table) = ctx.txn.database().tables.get(&id).filter(|it| !it.is_partitioned()).cloned()
        else {
            return Ok(());
        };
        crate::ddl::tables::validation::check_rows(ctx, &table, &not_null, &checks, false).await?;
        let is_due = |index: &&Index| before.index(index.id).is_none() && index.texts().next().is_some();
        let indexes: Vec<IndexId> = table.indexes.iter().filter(is_due).map(|index| index.id).collect();
        if !indexes.is_empty() {
            crate::ddl::index::check_rows(ctx, &table, &indexes).await?;
        }
        for key in keys {
            ctx.txn.check_unique(&table, key).await?;
        }
        for key in foreign_keys {
            verify(ctx, &table, key).await?;
        }
        Ok(())
    }
}
