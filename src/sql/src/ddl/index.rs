//! CREATE INDEX and ALTER INDEX.

pub(in crate::ddl) mod class;
pub(in crate::ddl) mod inverted_class;
pub(in crate::ddl) mod ivfflat_notices;
pub(in crate::ddl) mod key;
pub(in crate::ddl) mod text_index;
mod time_constants;

use super::constraint::{TableMaker, skipping};
use super::done;
use super::names::{choose, index, is_taken, no_relation, split, table};
use super::tables::create::put;
use super::tables::storage::{refuse_values, statistics_target};
use super::tables::storage_parameters::{check_of_class, unrecognized_namespace};
use crate::dml::{RowChecks, verify_exclusion};
use crate::outcome::Outcome;
use class::{Method, check_params, key_class, key_options, options_of, vector_class, vector_options};
use datafusion::sql::sqlparser::ast::Ident;
use futures::StreamExt;
use inverted_class::inverted_class;
use key::{Key, key, predicate};
use quiver_analyzer::bind::{Binder, RelationName};
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{Error, IndexId, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Index, IndexMethod, KeyColumn, Table};
use quiver_parser::ddl::CreateIndex;
use quiver_parser::{ParameterChange, folded};
use quiver_pg_catalog::live_columns;
use quiver_types::{from_datafusion, without_modifier};
use std::sync::Arc;
use text_index::{check_text_key, text_options};

/// CREATE INDEX.
pub(super) async fn create_index(ctx: &mut StatementContext<'_>, create: &CreateIndex) -> Result<Outcome> {
    if create.concurrently && ctx.in_block {
        return Err(Error::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "CREATE INDEX CONCURRENTLY cannot run inside a transaction block",
        ));
    }
    let table_name = split(ctx, &create.table)?;
    let found = table(ctx, &table_name)?;
    if create.concurrently && found.is_partitioned() {
        let message = format!("cannot create index on partitioned table \"{}\" concurrently", found.name);
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if let Some(name) = create.name.as_ref().map(folded)
        && is_taken(&ctx.txn.database(), found.schema, &name)
    {
        let message = format!("relation \"{name}\" already exists");
        if create.if_not_exists {
            skipping(ctx, SqlState::DUPLICATE_TABLE, format!("{message}, skipping"));
            return done("CREATE INDEX");
        }
        // An error in the definition comes first.
        declared(ctx, &found, create)?;
        return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
    }
    ctx.txn.lock_table(found.id, TableLock::ShareRowExclusive).await?;
    let mut index = declared(ctx, &found, create)?;
    super::tables::collations::check_index(ctx, &found, create)?;
    if index.name.is_empty() {
        let database = ctx.txn.database();
        index.name = choose(&found.name, &key::key_names(&found, &index), "idx", |name| {
            is_taken(&database, found.schema, name)
        });
    }
    ivfflat_notices::notice(ctx, &found, &index)?;
    add(ctx, &found, index).await
}

/// The index that a statement declares. It has no name yet if the statement gives none.
pub(super) fn declared(ctx: &mut StatementContext<'_>, found: &Table, create: &CreateIndex) -> Result<Index> {
    let keys = create.columns.iter().map(|item| key(ctx, found, item)).collect::<Result<Vec<_>>>()?;
    let predicate = create.predicate.as_ref().map(|expr| predicate(ctx, found, expr)).transpose()?;
    let method = Method::named(&create.method)?;
    let (method, options, keys) = if method.is_vector() {
        vector_index(create, method, keys)?
    } else if method == Method::Bm25 {
        text_index(ctx, create, keys)?
    } else if matches!(method, Method::Gin | Method::Gist | Method::SpGist) {
        inverted_index(ctx, create, method, keys)?
    } else {
        key_index(create, method, keys)?
    };
    let name = create.name.as_ref().map(folded).unwrap_or_default();
    let mut columns: Vec<_> = keys.into_iter().map(|key| key.column).collect();
    for ((key, item), parameters) in columns.iter_mut().zip(&create.columns).zip(&create.class_parameters) {
        if let Some(class) =
            item.operator_class.as_ref().filter(|_| !parameters.is_empty()).map(class::class_name)
        {
            check_of_class(Method::named(&create.method)?, &class, parameters)?;
            key.class_parameters = Some((class, options_of(parameters)?));
        }
    }
    let included = |name: &Ident| {
        let name = folded(name);
        let column = live_columns(found).into_iter().find(|column| column.name == name);
        column.map(|column| column.id).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))
        })
    };
    Ok(Index {
        id: IndexId(ctx.txn.new_oid()),
        name,
        method,
        columns,
        unique: create.unique,
        options,
        predicate,
        include: create.include.iter().map(included).collect::<Result<_>>()?,
        nulls_equal: create.nulls_equal,
        deferral: Default::default(),
    })
}

type Declared = (IndexMethod, Vec<(String, String)>, Vec<Key>);

fn vector_index(create: &CreateIndex, method: Method, mut keys: Vec<Key>) -> Result<Declared> {
    if create.unique {
        return Err(method.refuses("unique indexes"));
    }
    if !create.include.is_empty() {
        return Err(method.refuses("included columns"));
    }
    let ([key], [item]) = (keys.as_mut_slice(), create.columns.as_slice()) else {
        return Err(method.refuses("multicolumn indexes"));
    };
    let (kind, options) = vector_options(method, options_of(&create.parameters)?)?;
    let (class, kept) = vector_class(method, item.operator_class.as_ref(), &key.ty)?;
    if item.column.options.asc.is_some() {
        return Err(method.refuses("ASC/DESC options"));
    }
    if item.column.options.nulls_first.is_some() {
        return Err(method.refuses("NULLS FIRST/LAST options"));
    }
    key.column.class = kept;
    check_dimensions(method, &key.ty)?;
    check_params(kind, class.metric, &key.ty)?;
    Ok((IndexMethod::Vector { metric: class.metric, kind }, options, keys))
}

fn text_index(ctx: &StatementContext<'_>, create: &CreateIndex, keys: Vec<Key>) -> Result<Declared> {
    let refused = match (keys.as_slice(), create.columns.as_slice()) {
        _ if create.unique => "unique indexes",
        _ if !create.include.is_empty() => "included columns",
        ([_], [item]) if item.column.options.asc.is_some() => "ASC/DESC options",
        ([_], [item]) if item.column.options.nulls_first.is_some() => "NULLS FIRST/LAST options",
        ([key], [item]) => {
            check_text_key(item.operator_class.as_ref(), &key.ty)?;
            let (method, options) = text_options(ctx, options_of(&create.parameters)?)?;
            return Ok((method, options, keys));
        }
        _ => "multicolumn indexes",
    };
    Err(Method::Bm25.refuses(refused))
}

/// The maximum length of an indexed bit string, as in pgvector.
const BITS_MAX: u32 = 64_000;

pub(super) fn check_dimensions(method: Method, ty: &SqlType) -> Result<()> {
    match ty {
        SqlType::Vector(None) | SqlType::Halfvec(None) | SqlType::Sparsevec(None) | SqlType::Bit(None) => {
            Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "column does not have dimensions"))
        }
        SqlType::Array(item) => check_dimensions(method, item),
        SqlType::Bit(Some(length)) if *length > BITS_MAX => Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("column cannot have more than {BITS_MAX} dimensions for {} index", method.name()),
        )),
        _ => Ok(()),
    }
}

fn key_index(create: &CreateIndex, method: Method, mut keys: Vec<Key>) -> Result<Declared> {
    if method != Method::BTree {
        check_unordered(method, create)?;
    }
    for (key, item) in keys.iter_mut().zip(&create.columns) {
        key.column.class = key_class(method, item.operator_class.as_ref(), &key.ty)?;
    }
    match keys.first_mut().filter(|_| !create.unique) {
        Some(first) if first.ty == SqlType::Jsonb => {
            first.column.class = Some(KeyColumn::DOCUMENT_CLASS.to_owned())
        }
        Some(first) => check_used(method, &first.ty)?,
        None => {}
    }
    let kept = match method {
        Method::Hash => IndexMethod::Hash,
        Method::Brin => IndexMethod::Brin,
        _ => IndexMethod::BTree,
    };
    Ok((kept, key_options(method, options_of(&create.parameters)?)?, keys))
}

/// Fails with 0A000 if no search could use an index whose first key has this type.
pub(super) fn check_used(method: Method, ty: &SqlType) -> Result<()> {
    let is_used = match ty {
        SqlType::Jsonb | SqlType::Tsvector if matches!(method, Method::Gin | Method::Gist) => true,
        ty => finds_rows(ty),
    };
    if is_used {
        return Ok(());
    }
    let message = format!("a {} index on type {}", method.name(), without_modifier(ty));
    Err(Error::unsupported(message).with_hint("No search would use it."))
}

/// Whether an index can look rows up by values of this type.
fn finds_rows(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) => {
            !matches!(**item, SqlType::Interval(_) | SqlType::Bpchar(_))
                && !ty.has_canonical_form()
                && finds_rows(item)
        }
        SqlType::Json | SqlType::Jsonb | SqlType::Bit(_) | SqlType::Varbit(_) => false,
        SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_) | SqlType::Record(_) => false,
        _ => true,
    }
}

fn check_unordered(method: Method, create: &CreateIndex) -> Result<()> {
    let options = create.columns.first().map(|item| item.column.options);
    let refused = match options {
        _ if create.unique => "unique indexes",
        _ if method == Method::Hash && create.columns.len() > 1 => "multicolumn indexes",
        _ if method == Method::Brin && !create.include.is_empty() => "included columns",
        Some(options) if options.asc.is_some() => "ASC/DESC options",
        Some(options) if options.nulls_first.is_some() => "NULLS FIRST/LAST options",
        _ => return Ok(()),
    };
    Err(method.refuses(refused))
}

fn inverted_index(
    ctx: &StatementContext<'_>,
    create: &CreateIndex,
    method: Method,
    mut keys: Vec<Key>,
) -> Result<Declared> {
    if create.unique {
        return Err(method.refuses("unique indexes"));
    }
    if method == Method::Gin && !create.include.is_empty() {
        return Err(method.refuses("included columns"));
    }
    if method == Method::SpGist && keys.len() > 1 {
        return Err(method.refuses("multicolumn indexes"));
    }
    for (key, item) in keys.iter_mut().zip(&create.columns) {
        key.column.class =
            inverted_class(&ctx.txn.database(), method, item.operator_class.as_ref(), &key.ty)?;
        if item.column.options.asc.is_some() {
            return Err(method.refuses("ASC/DESC options"));
        }
        if item.column.options.nulls_first.is_some() {
            return Err(method.refuses("NULLS FIRST/LAST options"));
        }
        check_used(method, &key.ty)?;
    }
    let kept = match method {
        Method::Gin => IndexMethod::Gin,
        Method::SpGist => IndexMethod::SpGist,
        _ => IndexMethod::Gist,
    };
    Ok((kept, key_options(method, options_of(&create.parameters)?)?, keys))
}

/// Adds the index to the catalog. Its files are built when the transaction commits.
async fn add(ctx: &mut StatementContext<'_>, found: &Arc<Table>, index: Index) -> Result<Outcome> {
    let (id, is_vector, unique) = (index.id, index.is_vector(), index.unique);
    let has_texts = index.texts().next().is_some();
    let mut changed = (**found).clone();
    changed.indexes.push(index);
    let edit = put(ctx, changed);
    ctx.txn.edit(vec![edit]).await?;
    let database = ctx.txn.database();
    let table = database.tables.get(&found.id).cloned().ok_or_else(|| Error::internal("a table is gone"))?;
    if table.is_partitioned() {
        return done("CREATE INDEX");
    }
    if has_texts || is_vector {
        check_rows(ctx, &table, &[id]).await?;
    }
    if unique {
        ctx.txn.check_unique(&table, id).await?;
    }
    done("CREATE INDEX")
}

/// Checks the rows of a table against a new unique index, or against the index of a new exclusion constraint.
pub(super) async fn check_key(ctx: &mut StatementContext<'_>, table: &Arc<Table>, id: IndexId) -> Result<()> {
    let Some(index) = table.exclusions().find(|index| index.id == id) else {
        return ctx.txn.check_unique(table, id).await;
    };
    if index.texts().next().is_some() {
        check_rows(ctx, table, &[id]).await?;
    }
    Box::pin(verify_exclusion(ctx, table, index)).await
}

/// Checks that the expressions and conditions of some indexes can be evaluated over the existing rows, as they must be for new rows.
pub(super) async fn check_rows(
    ctx: &StatementContext<'_>,
    table: &Arc<Table>,
    ids: &[IndexId],
) -> Result<()> {
    let binder = Binder::of_newest(ctx);
    let checks = RowChecks::new(&binder, table)?.with_only_indexes(ids);
    if !checks.evaluates_indexes() {
        return Ok(());
    }
    let plan = binder.scan(table)?;
    let mut stream = binder.start(&plan).await?;
    while let Some(batch) = stream.next().await {
        checks.check_indexes(&batch.map_err(from_datafusion)?)?;
    }
    Ok(())
}

/// `SET (…)` and `RESET (…)` of an index. The parameters with which its files were built cannot change.
pub(super) async fn alter_parameters(
    ctx: &mut StatementContext<'_>,
    name: &RelationName,
    change: &ParameterChange,
) -> Result<()> {
    refuse_values(change)?;
    let (found, position) = index(ctx, name).ok_or_else(|| no_relation(name))?;
    let mut changed = Table::clone(&found);
    let index = &mut changed.indexes[position];
    let mut options = index.options.clone();
    for parameter in &change.parameters {
        if let Some(namespace) = &parameter.namespace {
            return Err(unrecognized_namespace(namespace));
        }
        options.retain(|(name, _)| *name != parameter.name);
        options.extend((!change.resets).then(|| (parameter.name.clone(), parameter.text().to_owned())));
    }
    index.options = match index.method {
        IndexMethod::BTree => key_options(Method::BTree, options)?,
        IndexMethod::Hash => key_options(Method::Hash, options)?,
        IndexMethod::Brin => key_options(Method::Brin, options)?,
        IndexMethod::Gin => key_options(Method::Gin, options)?,
        IndexMethod::Gist => key_options(Method::Gist, options)?,
        IndexMethod::SpGist => key_options(Method::SpGist, options)?,
        IndexMethod::Bm25(_) => {
            let (wanted, options) = text_options(ctx, options)?;
            let before = std::mem::replace(&mut index.method, wanted);
            if !matches!((&before, &index.method), (IndexMethod::Bm25(a), IndexMethod::Bm25(b)) if a.configuration == b.configuration)
            {
                return Err(Error::unsupported("changing the text search configuration of a bm25 index")
                    .with_hint("Create a new index with this configuration and drop this one."));
            }
            options
        }
        IndexMethod::Vector { kind, .. } => {
            let (wanted, options) = vector_options(Method::of_kind(kind), options)?;
            if wanted != kind {
                return Err(Error::unsupported("changing the build parameters of a vector index")
                    .with_hint("Create a new index with these parameters and drop this one."));
            }
            options
        }
    };
    // A search scores the rows of all partitions with the same parameters.
    let (database, mut edits) = (ctx.txn.database(), Vec::new());
    for partition in database
        .with_descendants(&found)
        .iter()
        .filter(|it| it.id != found.id && index.text_index().is_some())
    {
        let (id, mut partition) =
            (database.inherited_index(partition, found.id, index.id), Table::clone(partition));
        for own in partition.indexes.iter_mut().filter(|own| Some(own.id) == id) {
            (own.method, own.options) = (index.method.clone(), index.options.clone());
        }
        edits.push(put(ctx, partition));
    }
    edits.push(put(ctx, changed));
    ctx.txn.edit(edits).await
}

/// SET STATISTICS of the column of an index that has this number.
pub(super) async fn set_statistics(
    ctx: &mut StatementContext<'_>,
    name: &RelationName,
    number: usize,
    target: i32,
) -> Result<()> {
    let target = statistics_target(ctx, target)?;
    let (found, position) = index(ctx, name).ok_or_else(|| no_relation(name))?;
    let mut changed = Table::clone(&found);
    let Index { name, columns, include, .. } = &mut changed.indexes[position];
    let (kind, column) = match columns.get_mut(number - 1) {
        Some(key) if key.expression.is_some() => {
            key.statistics = target;
            let edit = put(ctx, changed);
            return ctx.txn.edit(vec![edit]).await;
        }
        Some(key) => ("non-expression", Some(key.column)),
        None => ("included", include.get(number - 1 - columns.len()).copied()),
    };
    let Some(column) = column.map(|id| &found.columns[usize::from(id.0) - 1].name) else {
        let message = format!("column number {number} of relation \"{name}\" does not exist");
        return Err(Error::new(SqlState::UNDEFINED_COLUMN, message));
    };
    let message = format!("cannot alter statistics on {kind} column \"{column}\" of index \"{name}\"");
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

/// ALTER INDEX … RENAME TO.
pub(super) async fn rename_index(
    ctx: &mut StatementContext<'_>,
    name: &RelationName,
    new: String,
) -> Result<()> {
    let (found, position) = index(ctx, name).ok_or_else(|| no_relation(name))?;
    if is_taken(&ctx.txn.database(), found.schema, &new) {
        return Err(Error::new(SqlState::DUPLICATE_TABLE, format!("relation \"{new}\" already exists")));
    }
    let mut maker = TableMaker::new(ctx, (*found).clone());
    let id = found.indexes[position].id;
    if found.constraint_of(id).is_some() {
        maker.check_constraint_name(&new)?;
    }
    maker.table.indexes[position].name.clone_from(&new);
    for constraint in maker.table.constraints.iter_mut().filter(|it| it.kind.own_index() == Some(id)) {
        constraint.name.clone_from(&new);
    }
    let edits: Vec<CatalogEdit> = maker.finish(ctx);
    ctx.txn.edit(edits).await
}
