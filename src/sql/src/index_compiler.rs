//! Compiles an index's expression and predicate, which the catalog stores as text, into a form that storage can evaluate.

use datafusion::common::{Column as ColumnName, DFSchema, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, lit};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, DataType, ObjectName, visit_expressions, visit_expressions_mut,
};
use quiver_analyzer::bind::{Binder, Clause};
use quiver_base::{Error, Result, SqlType, split_name};
use quiver_catalog::{
    BOOTSTRAP_ROLE, Database, Index, IndexMethod, IndexText, KeyColumn, PG_CATALOG_SCHEMA, Table,
    TextSearchCopy, UserType, enum_within,
};
use quiver_cluster::{Cluster, IndexCompiler, KeyPart};
use quiver_exec::{
    CollectionTable, ComputedValues, Engine, Indexed, IndexedType, compile_index, compile_key,
};
use quiver_functions::canonical_form;
use quiver_parser::{folded, idents, parse_expression, sql_type};
use quiver_types::from_datafusion;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

/// Compiles indexes for a node.
#[derive(Debug)]
pub(crate) struct Compiler {
    /// A query or data node has none.
    cluster: Option<Weak<Cluster>>,
    engine: Arc<Engine>,
}

/// The compiler of a query or data node. An index carries the functions and text search objects that it uses, so it needs no catalog.
pub fn stateless_index_compiler(engine: Arc<Engine>) -> Arc<dyn IndexCompiler> {
    Arc::new(Compiler { cluster: None, engine })
}

impl Compiler {
    /// Lets a cluster build and search indexes over expressions.
    pub(crate) fn install(cluster: &Arc<Cluster>, engine: &Arc<Engine>) {
        let compiler = Compiler { cluster: Some(Arc::downgrade(cluster)), engine: engine.clone() };
        cluster.set_index_compiler(Arc::new(compiler));
    }

    fn binder(&self, table: &Table, index: &Index) -> Result<Binder> {
        let running =
            |it: &Weak<Cluster>| it.upgrade().ok_or_else(|| Error::internal("the server has stopped"));
        let cluster = self.cluster.as_ref().map(running).transpose()?;
        server_binder(cluster, &self.engine, table, &index.texts().collect::<Vec<_>>())
    }
}

/// A binder that knows only the objects which some index expressions carry, and the enum types of their table.
pub(crate) fn server_binder(
    cluster: Option<Arc<Cluster>>,
    engine: &Arc<Engine>,
    table: &Table,
    texts: &[&IndexText],
) -> Result<Binder> {
    let mut text_search = TextSearchCopy::default();
    let routines: Vec<_> = texts.iter().filter_map(|text| text.routines.as_deref()).collect();
    let copies = texts.iter().filter_map(|text| text.text_search.as_deref());
    copies.chain(routines.iter().map(|it| &it.text_search)).for_each(|copy| text_search.extend(copy));
    Ok(with_column_enums(Binder::of_server(cluster, engine, &text_search)?.with_routines(&routines), table))
}

/// Plans a scan of the rows that an index covers.
fn rows_of(binder: &Binder, table: &Arc<Table>, index: &Index) -> Result<LogicalPlanBuilder> {
    let plan = LogicalPlanBuilder::from(binder.scan(table)?);
    let Some(predicate) = &index.predicate else { return Ok(plan) };
    let schema = plan.schema().clone();
    let expr =
        binder.expression(&as_written(binder, table, &predicate.sql)?, &schema, Clause::IndexPredicate)?;
    let expr = binder.boolean(expr, &schema, "WHERE")?;
    plan.filter(expr).map_err(from_datafusion)
}

/// A key of an index as an expression over its rows, and its type.
fn value_of(binder: &Binder, table: &Table, key: &KeyColumn, schema: &DFSchema) -> Result<(Expr, SqlType)> {
    if let Some(text) = &key.expression {
        let expr =
            binder.expression(&as_written(binder, table, &text.sql)?, schema, Clause::IndexExpression)?;
        return Ok((expr, text.ty.clone()));
    }
    let column = table.columns.iter().find(|column| column.id == key.column);
    let column = column.ok_or_else(|| Error::internal("an index over no column"))?;
    Ok((Expr::Column(ColumnName::new(None::<TableReference>, column.name.as_str())), column.ty.clone()))
}

impl IndexCompiler for Compiler {
    fn compile_key(&self, table: &Table, index: &Index, part: KeyPart) -> Result<Arc<dyn ComputedValues>> {
        let binder = self.binder(table, index)?;
        let table = Arc::new(Table { indexes: Vec::new(), ..table.clone() });
        let keys = match part {
            KeyPart::One(at) => index.columns.get(at..at + 1).unwrap_or_default(),
            KeyPart::First => index.columns.get(..1).unwrap_or_default(),
            KeyPart::All => &index.columns,
            KeyPart::Condition => {
                let plan = rows_of(&binder, &table, index)?.project([lit(true)]);
                let plan = plan.and_then(LogicalPlanBuilder::build).map_err(from_datafusion)?;
                let ty = Some(SqlType::Bool.arrow_type());
                return futures::executor::block_on(compile_key(&self.engine, &binder.state, &plan, ty));
            }
        };
        // For a unique index, rows outside the predicate have no key. Other indexes return those rows too, and the query filters
        // them out.
        let plan = match index.unique && matches!(part, KeyPart::One(0) | KeyPart::All) {
            true => rows_of(&binder, &table, index)?,
            false => LogicalPlanBuilder::from(binder.scan(&table)?),
        };
        let schema = plan.schema().clone();
        let values = keys.iter().map(|key| {
            let (value, ty) = value_of(&binder, &table, key, &schema)?;
            let is_document = key.has_document_class() && ty == SqlType::Jsonb;
            let bytes = is_document.then(|| quiver_functions::key(&ty, value.clone())).flatten();
            Ok(bytes.map_or((value, ty), |bytes| (bytes, SqlType::Bytea)))
        });
        let (values, types): (Vec<Expr>, Vec<SqlType>) =
            values.collect::<Result<Vec<_>>>()?.into_iter().unzip();
        let is_by_value = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash | IndexMethod::Brin);
        let values = values.into_iter().zip(&types).map(|(value, ty)| {
            if is_by_value || matches!(ty, SqlType::Range(_)) { canonical_form(value, ty) } else { value }
        });
        let named = values.enumerate().map(|(at, value)| value.alias(format!("key{at}")));
        let plan = plan.project(named).and_then(LogicalPlanBuilder::build).map_err(from_datafusion)?;
        let ty = match (part, types.as_slice()) {
            (KeyPart::One(_) | KeyPart::First, [ty]) => Some(ty.arrow_type()),
            _ => None,
        };
        futures::executor::block_on(compile_key(&self.engine, &binder.state, &plan, ty))
    }

    fn needs_catalog(&self, table: &Table, index: &Index) -> bool {
        let bind = || {
            let binder = server_binder(None, &self.engine, table, &index.texts().collect::<Vec<_>>())?;
            let table = Arc::new(Table { indexes: Vec::new(), ..table.clone() });
            let rows = rows_of(&binder, &table, index)?;
            index.columns.iter().try_for_each(|key| value_of(&binder, &table, key, rows.schema()).map(drop))
        };
        !index.is_plain() && bind().is_err()
    }

    fn compile(&self, table: &Table, index: &Index) -> Result<Indexed> {
        let binder = self.binder(table, index)?;
        let key = index.columns.first().ok_or_else(|| Error::internal("an index without a key"))?;
        // Remove the indexes, or a condition on an indexed key would become a lookup instead of a filter.
        let table = Arc::new(Table { indexes: Vec::new(), ..table.clone() });
        let plan = rows_of(&binder, &table, index)?;
        let schema = plan.schema().clone();
        let (expr, ty) = value_of(&binder, &table, key, &schema)?;
        let plan = plan
            .project([expr.alias("indexed")])
            .and_then(LogicalPlanBuilder::build)
            .map_err(from_datafusion)?;
        let of = IndexedType::of(&ty).ok_or_else(|| Error::internal(format!("an index over {ty}")))?;
        let provider = CollectionTable::new(table, false);
        // Blocking is safe: planning never waits here, because the table has no rows to count.
        futures::executor::block_on(compile_index(&self.engine, &binder.state, &provider, &plan, of))
    }
}

/// An expression as people write it in queries, and not as PostgreSQL prints it: a dump says `(name)::text` and `~~` where a query
/// says `name` and LIKE, and the index must be found for both. The enum types of columns get the names that `binder` has for them.
pub(crate) fn as_written(binder: &Binder, table: &Table, sql: &str) -> Result<ast::Expr> {
    let mut expr = parse_expression(sql)?;
    // Beside a `char`, a `varchar` loses its trailing blanks and a `text` does not.
    let keeps_casts = has_padded_text(table, &expr);
    let _ = visit_expressions_mut(&mut expr, |expr| {
        if let ast::Expr::Cast { data_type, .. }
        | ast::Expr::TypedString(ast::TypedString { data_type, .. }) = expr
        {
            rename_enum(&binder.database, table, data_type);
        }
        if let Some(written) = written(table, expr, keeps_casts) {
            *expr = written;
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(expr)
}

fn written(table: &Table, expr: &ast::Expr, keeps_casts: bool) -> Option<ast::Expr> {
    match expr {
        // The binder has no user-defined range types, so a constant takes its type from the other operand.
        ast::Expr::Cast { expr: inner, data_type: DataType::Custom(name, _), .. } => {
            column_type_named(table, name)?.defined_range()?;
            matches!(**inner, ast::Expr::Value(_)).then(|| (**inner).clone())
        }
        ast::Expr::Cast { expr: inner, data_type: DataType::Text, .. } if !keeps_casts => {
            let column = without_parentheses(inner);
            let ast::Expr::Identifier(name) = column else { return None };
            matches!(type_of_column(table, name)?, SqlType::Varchar(_)).then(|| column.clone())
        }
        ast::Expr::BinaryOp { left, op: BinaryOperator::PGLikeMatch, right } => Some(ast::Expr::Like {
            negated: false,
            any: false,
            expr: left.clone(),
            pattern: right.clone(),
            escape_char: None,
        }),
        _ => None,
    }
}

fn type_of_column<'t>(table: &'t Table, name: &ast::Ident) -> Option<&'t SqlType> {
    let name = folded(name);
    table.columns.iter().find(|column| !column.dropped && column.name == name).map(|column| &column.ty)
}

/// Whether an expression has a column or a cast of the type `char`.
fn has_padded_text(table: &Table, expr: &ast::Expr) -> bool {
    let is_padded = |ty: &SqlType| matches!(ty.leaf(), SqlType::Bpchar(_));
    let found = visit_expressions(expr, |expr| match expr {
        ast::Expr::Identifier(name) if type_of_column(table, name).is_some_and(is_padded) => {
            ControlFlow::Break(())
        }
        ast::Expr::Cast { data_type, .. } if sql_type(data_type).is_ok_and(|ty| is_padded(&ty)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// The enum and range types in the columns of a table. Those of dropped columns come last.
fn column_types(table: &Table) -> Vec<&SqlType> {
    fn add<'t>(ty: &'t SqlType, found: &mut Vec<&'t SqlType>) {
        match ty.leaf() {
            SqlType::Record(row) => row.fields.iter().for_each(|(_, ty)| add(ty, found)),
            leaf => found.extend(enum_within(leaf).map(|_| leaf)),
        }
    }
    let (dropped, live): (Vec<_>, Vec<_>) = table.columns.iter().partition(|column| column.dropped);
    let mut found = Vec::new();
    live.into_iter().chain(dropped).for_each(|column| add(&column.ty, &mut found));
    found
}

/// The one of these types that has a name. The schema only decides among types of the same name, because a statement that moves a
/// type changes the columns before it rewrites the expressions.
fn column_type_named<'t>(table: &'t Table, name: &ObjectName) -> Option<&'t SqlType> {
    let mut written: Vec<String> = idents(name).iter().map(folded).collect();
    if matches!(&written[..], [schema, _] if schema == "public") {
        written.remove(0);
    }
    let spelled = |ty: &'t SqlType| Some((ty, split_name(&ty.to_string()).ok()?));
    let named = column_types(table).into_iter().filter_map(spelled);
    let best = named.filter(|(_, own)| own.last() == written.last()).min_by_key(|(_, own)| *own != written);
    best.map(|(ty, _)| ty)
}

/// Gives a binder the enum types of a table's columns. Their database is not at hand, and may not have committed them yet.
fn with_column_enums(binder: Binder, table: &Table) -> Binder {
    let types = column_types(table);
    if types.is_empty() {
        return binder;
    }
    let mut database = Database::clone(&binder.database);
    for ty in types.into_iter().rev() {
        let SqlType::Enum(ty) = ty else { continue };
        // The body of a function may name the type. Any other needs only a name that nothing else has.
        let known = database.types.get(&ty.oid).filter(|it| database.schemas.contains_key(&it.schema));
        let (schema, name) = match known {
            Some(known) => (known.schema, known.name.clone()),
            None => (PG_CATALOG_SCHEMA, format!("enum {}", ty.oid)),
        };
        let copy = UserType { schema, name, owner: BOOTSTRAP_ROLE, ty: (**ty).clone(), range: None };
        database.types.insert(ty.oid, Arc::new(copy));
    }
    binder.with_database(Arc::new(database))
}

/// Replaces the name of a column's enum type by the name that the type has in `database`.
fn rename_enum(database: &Database, table: &Table, ty: &mut DataType) {
    match ty {
        DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)) => rename_enum(database, table, item),
        DataType::Custom(name, _) => {
            if let Some(SqlType::Enum(own)) = column_type_named(table, name)
                && let Some(found) = database.types.get(&own.oid)
                && let Some(schema) = database.schemas.get(&found.schema)
            {
                let parts = [&schema.name, &found.name].map(|it| ast::Ident::with_quote('"', it.as_str()));
                *name = ObjectName::from(parts.to_vec());
            }
        }
        _ => {}
    }
}

pub(crate) fn without_parentheses(mut expr: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}
