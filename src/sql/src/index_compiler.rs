//! Compiles an index's expression and predicate, which the catalog stores as text, into a form that storage can evaluate.

use datafusion::common::{Column as ColumnName, DFSchema, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, DataType, visit_expressions_mut};
use quiver_analyzer::bind::{Binder, Clause};
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::{Index, IndexMethod, IndexText, KeyColumn, Table, TextSearchCopy, enum_within};
use quiver_cluster::{Cluster, IndexCompiler, KeyPart};
use quiver_exec::{
    CollectionTable, ComputedValues, Engine, Indexed, IndexedType, compile_index, compile_key,
};
use quiver_functions::canonical_form;
use quiver_parser::{folded, parse_expression};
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

    fn binder(&self, index: &Index) -> Result<Binder> {
        let running =
            |it: &Weak<Cluster>| it.upgrade().ok_or_else(|| Error::internal("the server has stopped"));
        let cluster = self.cluster.as_ref().map(running).transpose()?;
        server_binder(cluster, &self.engine, &index.texts().collect::<Vec<_>>())
    }
}

/// A binder that knows only the objects which some index expressions carry.
pub(crate) fn server_binder(
    cluster: Option<Arc<Cluster>>,
    engine: &Arc<Engine>,
    texts: &[&IndexText],
) -> Result<Binder> {
    let mut text_search = TextSearchCopy::default();
    let routines: Vec<_> = texts.iter().filter_map(|text| text.routines.as_deref()).collect();
    let copies = texts.iter().filter_map(|text| text.text_search.as_deref());
    copies.chain(routines.iter().map(|it| &it.text_search)).for_each(|copy| text_search.extend(copy));
    Ok(Binder::of_server(cluster, engine, &text_search)?.with_routines(&routines))
}

/// Plans a scan of the rows that an index covers.
fn rows_of(binder: &Binder, table: &Arc<Table>, index: &Index) -> Result<LogicalPlanBuilder> {
    let plan = LogicalPlanBuilder::from(binder.scan(table)?);
    let Some(predicate) = &index.predicate else { return Ok(plan) };
    let schema = plan.schema().clone();
    let expr = binder.expression(&as_written(table, &predicate.sql)?, &schema, Clause::IndexPredicate)?;
    let expr = binder.boolean(expr, &schema, "WHERE")?;
    plan.filter(expr).map_err(from_datafusion)
}

/// A key of an index as an expression over its rows, and its type.
fn value_of(binder: &Binder, table: &Table, key: &KeyColumn, schema: &DFSchema) -> Result<(Expr, SqlType)> {
    if let Some(text) = &key.expression {
        let expr = binder.expression(&as_written(table, &text.sql)?, schema, Clause::IndexExpression)?;
        return Ok((expr, text.ty.clone()));
    }
    let column = table.columns.iter().find(|column| column.id == key.column);
    let column = column.ok_or_else(|| Error::internal("an index over no column"))?;
    Ok((Expr::Column(ColumnName::new(None::<TableReference>, column.name.as_str())), column.ty.clone()))
}

impl IndexCompiler for Compiler {
    fn compile_key(&self, table: &Table, index: &Index, part: KeyPart) -> Result<Arc<dyn ComputedValues>> {
        let binder = self.binder(index)?;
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
            let binder = server_binder(None, &self.engine, &index.texts().collect::<Vec<_>>())?;
            let table = Arc::new(Table { indexes: Vec::new(), ..table.clone() });
            let rows = rows_of(&binder, &table, index)?;
            index.columns.iter().try_for_each(|key| value_of(&binder, &table, key, rows.schema()).map(drop))
        };
        !index.is_plain() && bind().is_err()
    }

    fn compile(&self, table: &Table, index: &Index) -> Result<Indexed> {
        let binder = self.binder(index)?;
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

/// An expression as people write it in queries, and not as PostgreSQL prints it: a dump says `(name)::text = ANY (ARRAY['a'])`
/// and `~~` where a query says `name IN ('a')` and LIKE, and the index must be found for both.
pub(crate) fn as_written(table: &Table, sql: &str) -> Result<ast::Expr> {
    let mut expr = parse_expression(sql)?;
    for rewritten in [written, label_array] {
        let _ = visit_expressions_mut(&mut expr, |expr| {
            if let Some(written) = rewritten(table, expr) {
                *expr = written;
            }
            ControlFlow::<()>::Continue(())
        });
    }
    Ok(expr)
}

fn written(table: &Table, expr: &ast::Expr) -> Option<ast::Expr> {
    match expr {
        // An enum label takes its type from the other operand. The cast is dropped because the type may be as new as the table.
        ast::Expr::Cast { expr: inner, data_type, .. } if is_enum(table, data_type) => match &**inner {
            label @ ast::Expr::Value(_) => Some(label.clone()),
            _ => None,
        },
        ast::Expr::Cast { expr: inner, data_type: DataType::Text, .. } => {
            let column = plain(inner);
            let ast::Expr::Identifier(name) = column else { return None };
            let name = folded(name);
            let found = table.columns.iter().find(|other| !other.dropped && other.name == name)?;
            matches!(found.ty, SqlType::Varchar(_)).then(|| column.clone())
        }
        ast::Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
            let ast::Expr::Array(array) = plain(right) else { return None };
            let list = array.elem.clone();
            Some(ast::Expr::InList { expr: left.clone(), list, negated: false })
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

/// An array of labels as a constant without a type, for the same reason as a single label.
fn label_array(table: &Table, expr: &ast::Expr) -> Option<ast::Expr> {
    let ast::Expr::Cast { expr: inner, data_type, .. } = expr else { return None };
    let (ast::Expr::Array(labels), true) = (plain(inner), is_enum(table, data_type)) else { return None };
    let quoted = |label: &ast::Expr| match label {
        ast::Expr::Value(label) => Some(format!(
            "\"{}\"",
            label.value.clone().into_string()?.replace('\\', "\\\\").replace('"', "\\\"")
        )),
        _ => None,
    };
    let labels = labels.elem.iter().map(quoted).collect::<Option<Vec<_>>>()?;
    Some(ast::Expr::value(ast::Value::SingleQuotedString(format!("{{{}}}", labels.join(",")))))
}

/// Whether a type is an enum that a column of the table has, or arrays of it.
fn is_enum(table: &Table, ty: &DataType) -> bool {
    match ty {
        DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)) => is_enum(table, item),
        DataType::Custom(name, _) => {
            let name = name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
            let enums = table.columns.iter().filter(|column| enum_within(&column.ty).is_some());
            let mut names = enums.map(|column| column.ty.to_string());
            names.any(|it| {
                it.trim_end_matches("[]").rsplit('.').next().map(|it| it.trim_matches('"')) == Some(&name)
            })
        }
        _ => false,
    }
}

/// Strips parentheses and casts to array types.
fn plain(mut expr: &ast::Expr) -> &ast::Expr {
    loop {
        expr = match expr {
            ast::Expr::Nested(inner) => inner,
            ast::Expr::Cast { expr: inner, data_type: DataType::Array(_), .. } => inner,
            other => return other,
        };
    }
}
