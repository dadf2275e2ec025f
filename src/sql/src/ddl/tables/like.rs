//! LIKE in CREATE TABLE: copies the columns of a table, a view or a composite type, and the other parts that INCLUDING names.

use crate::ddl::comment::{PG_CLASS, PG_CONSTRAINT};
use crate::ddl::constraint::TableMaker;
use crate::ddl::index::key::key_names;
use crate::ddl::names::{choose, split, table, view};
use crate::ddl::sequence::SequenceSpec;
use quiver_analyzer::bind::find_composite;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, IndexId, Result};
use quiver_catalog::{CatalogEdit, Column, Constraint, ConstraintKind, Identity, Index, Table};
use quiver_parser::ddl::{Like, LikeOptions};
use quiver_pg_catalog::{COMPRESSION, STORAGE, column_key, live_columns};
use std::collections::BTreeMap;

/// The key of a comment in the catalog.
type CommentKey = (u32, u32, u32);

/// One LIKE clause that is being applied.
struct Copying<'a> {
    maker: &'a mut TableMaker,
    including: LikeOptions,
    /// The new id of each column of the source.
    columns: BTreeMap<ColumnId, ColumnId>,
    /// The objects that were copied, each with its copy.
    copies: Vec<(CommentKey, CommentKey)>,
}

/// Applies a LIKE clause to a new table.
pub(in crate::ddl) fn copy(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    like: &Like,
) -> Result<()> {
    let name = split(ctx, &like.source)?;
    let database = ctx.txn.database();
    let mut copying =
        Copying { maker, including: like.including, columns: BTreeMap::new(), copies: Vec::new() };
    match (table(ctx, &name), view(ctx, &name)) {
        (Ok(source), _) => {
            copying.table(ctx, &source)?;
            let statistics =
                crate::ddl::schema_objects::statistics::copies(ctx, like, &source, &copying.maker.table);
            copying.maker.edits.extend(statistics);
        }
        (Err(_), Some(source)) => {
            for (position, column) in (1..).zip(quiver_pg_catalog::described_columns(&database, &source)) {
                let id = copying.maker.push_column(column.name, column.ty)?;
                let copy = copying.maker.column_mut(id);
                (copy.collation, copy.domain) = (column.collation, column.domain);
                copying.copies.push(((PG_CLASS, source.id.0, position), copying.column_comment(id)));
            }
        }
        (Err(error), None) => {
            let source = find_composite(&database, &ctx.settings.search_path(), &name).ok_or(error)?;
            let first = copying.maker.table.columns.len();
            super::typed::add_columns(ctx, copying.maker, source)?;
            for (position, column) in (1..).zip(&copying.maker.table.columns[first..]) {
                copying
                    .copies
                    .push(((PG_CLASS, source.relation, position), copying.column_comment(column.id)));
            }
        }
    }
    for (source, copy) in copying.copies.into_iter().filter(|_| like.including.comments) {
        if let Some(text) = database.comments.get(&source) {
            maker.edits.push(CatalogEdit::PutComment(database.id, copy, Some(text.clone())));
        }
    }
    Ok(())
}

impl Copying<'_> {
    fn column_comment(&self, column: ColumnId) -> CommentKey {
        (PG_CLASS, self.maker.table.id.0, column.0.into())
    }

    fn table(&mut self, ctx: &mut StatementContext<'_>, source: &Table) -> Result<()> {
        for column in live_columns(source) {
            self.column(ctx, source, column)?;
        }
        if self.including.constraints {
            for constraint in &source.constraints {
                self.check(ctx, constraint)?;
            }
        }
        if self.including.indexes {
            for index in &source.indexes {
                self.index(ctx, source, index)?;
            }
        }
        Ok(())
    }

    fn column(&mut self, ctx: &mut StatementContext<'_>, source: &Table, column: &Column) -> Result<()> {
        let id = self.maker.push_column(column.name.clone(), column.ty.clone())?;
        self.columns.insert(column.id, id);
        self.copies.push(((PG_CLASS, source.id.0, column.id.0.into()), self.column_comment(id)));
        let copy = self.maker.column_mut(id);
        (copy.not_null, copy.domain) = (column.not_null, column.domain);
        (copy.collation, copy.declares_row_type) = (column.collation.clone(), column.declares_row_type);
        copy.default = column.default.clone().filter(|_| self.including.defaults);
        copy.generated = column.generated.clone().filter(|_| self.including.generated);
        let database = ctx.txn.database();
        if let Some(identity) = column.identity.filter(|_| self.including.identity)
            && let Some(sequence) = database.sequences.get(&identity.sequence)
        {
            let spec = SequenceSpec::like(sequence);
            let (sequence, _) = self.maker.own_sequence(ctx, id, &column.name, &column.ty, &spec)?;
            self.maker.column_mut(id).identity = Some(Identity { sequence, ..identity });
        }
        for (setting, is_included) in
            [(STORAGE, self.including.storage), (COMPRESSION, self.including.compression)]
        {
            let key = column_key(column.id, setting);
            let value = source.options.iter().find(|(name, _)| is_included && *name == key);
            self.maker.table.options.extend(value.map(|(_, value)| (column_key(id, setting), value.clone())));
        }
        Ok(())
    }

    fn renumber<'c>(&self, columns: impl IntoIterator<Item = &'c mut ColumnId>) {
        for column in columns {
            *column = self.columns.get(column).copied().unwrap_or(*column);
        }
    }

    fn check(&mut self, ctx: &mut StatementContext<'_>, source: &Constraint) -> Result<()> {
        let ConstraintKind::Check { sql, columns, no_inherit, .. } = &source.kind else { return Ok(()) };
        self.maker.check_constraint_name(&source.name)?;
        let mut columns = columns.clone();
        self.renumber(&mut columns);
        let kind =
            ConstraintKind::Check { sql: sql.clone(), columns, not_valid: false, no_inherit: *no_inherit };
        self.constraint(ctx, source, source.name.clone(), kind);
        Ok(())
    }

    fn constraint(
        &mut self,
        ctx: &mut StatementContext<'_>,
        source: &Constraint,
        name: String,
        kind: ConstraintKind,
    ) {
        let id = ctx.txn.new_oid();
        self.copies.push(((PG_CONSTRAINT, source.id, 0), (PG_CONSTRAINT, id, 0)));
        self.maker.table.constraints.push(Constraint { id, name, kind });
    }

    /// Copies an index and the constraint that it belongs to. Both get the name that they would get if none was given.
    fn index(&mut self, ctx: &mut StatementContext<'_>, table: &Table, source: &Index) -> Result<()> {
        let mut index = Index { id: IndexId(ctx.txn.new_oid()), ..source.clone() };
        index.columns.iter_mut().for_each(|key| key.statistics = None);
        let texts =
            index.columns.iter_mut().filter_map(|key| key.expression.as_mut()).chain(&mut index.predicate);
        self.renumber(texts.flat_map(|text| &mut text.columns));
        self.renumber(index.columns.iter_mut().map(|key| &mut key.column).chain(&mut index.include));
        let constraint = table.constraint_of(source.id).map(|constraint| {
            let mut kind = constraint.kind.clone();
            kind.own_index_mut().into_iter().for_each(|own| *own = index.id);
            (constraint, kind)
        });
        let (keys, suffix) = match &constraint {
            Some((_, ConstraintKind::PrimaryKey { .. })) => {
                self.maker.check_one_primary(true)?;
                (String::new(), "pkey")
            }
            Some((_, ConstraintKind::Exclusion { .. })) => (key_names(table, source), "excl"),
            Some(_) => (key_names(table, source), "key"),
            None => (key_names(table, source), "idx"),
        };
        index.name = choose(&self.maker.table.name, &keys, suffix, |name| self.maker.is_taken(name));
        if let Some((source, kind)) = constraint {
            self.constraint(ctx, source, index.name.clone(), kind);
        }
        self.copies.push(((PG_CLASS, source.id.0, 0), (PG_CLASS, index.id.0, 0)));
        self.maker.table.indexes.push(index);
        Ok(())
    }
}
