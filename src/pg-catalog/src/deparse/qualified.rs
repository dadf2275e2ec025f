//! Stored SQL with a schema before every name, as pg_dump needs it: a dump is written and loaded with an empty search path.

use crate::context::CatalogContext;
use crate::context::names;
use crate::context::names::{quote_ident, split_name};
use crate::extensions::members;
use crate::extensions::members::Operand;
use crate::live_columns;
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments,
    GroupByExpr, Ident, ObjectName, ObjectNamePart, Query, SelectItem, SetExpr, TableFactor, Value,
    ValueWithSpan, VisitMut, VisitorMut, With,
};
use quiver_base::{SqlType, TableId};
use quiver_catalog::{Routine, Table, View};
use quiver_parser::{Statement, column_name, folded, idents, parse_expression, text_of};
use quiver_types::catalog::PG_CATALOG;
use std::ops::ControlFlow;

/// Whether the session finds nothing outside pg_catalog by an unqualified name.
pub(crate) fn is_wanted(context: &CatalogContext) -> bool {
    context.search_path() == [PG_CATALOG]
}

/// The qualified text of an expression if the session needs that, and otherwise the `usual` text of the expression
/// without the schemas that the session does not need.
pub(crate) fn text_or(
    context: &CatalogContext,
    table: Option<&Table>,
    sql: &str,
    usual: impl FnOnce(&str) -> String,
) -> String {
    let usual = || usual(&super::visible::expression(context, sql));
    is_wanted(context).then(|| expression(context, table, sql)).flatten().unwrap_or_else(usual)
}

/// An expression that may read the columns of `table`. Its text is in parentheses unless it is a single operand.
pub(crate) fn expression(context: &CatalogContext, table: Option<&Table>, sql: &str) -> Option<String> {
    expression_over(context, table, None, sql)
}

/// An expression that may also read the VALUE of a domain with the base type `value`.
pub(crate) fn expression_over(
    context: &CatalogContext,
    table: Option<&Table>,
    value: Option<&SqlType>,
    sql: &str,
) -> Option<String> {
    let mut expr = parse_expression(sql).ok()?;
    while let Expr::Nested(inner) = expr {
        expr = *inner;
    }
    // Stored expressions leave out no other schema.
    Names { value, ..Names::new(context, &["public".to_owned()], table.map(|it| it.id).as_slice()) }
        .qualify(&mut expr);
    if !matches!(expr, Expr::Value(_) | Expr::Identifier(_) | Expr::Function(_) | Expr::Cast { .. }) {
        expr = Expr::Nested(Box::new(expr));
    }
    Some(text_of(&expr))
}

/// The query of a view, with the view's names for its columns.
pub(crate) fn view(context: &CatalogContext, view: &View) -> Option<String> {
    let Statement::Plannable(statement) = quiver_parser::parse(&view.sql).ok()?.pop()?.statement else {
        return None;
    };
    let ast::Statement::Query(mut query) = *statement else { return None };
    Names::new(context, &view.search_path, &view.reads).qualify(&mut query);
    Some(with_names(view, *query))
}

/// The text of a query with the names of a view's columns.
pub(crate) fn with_names(view: &View, mut query: Query) -> String {
    let names: Vec<&String> = view.columns.iter().map(|(name, _)| name).collect();
    if output_names(&query.body).iter().eq(names.iter().copied())
        || rename_outputs(&mut query, &names).is_some()
    {
        return text_of(&query);
    }
    let list = names.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ");
    format!("SELECT {list} FROM ({}) AS renamed ({list})", text_of(&query))
}

/// Gives the columns of a plain SELECT other names, unless that would change its meaning. A subquery around it would make the
/// view read-only in PostgreSQL.
fn rename_outputs(query: &mut Query, names: &[&String]) -> Option<()> {
    let (old, mut renamed) = (output_names(&query.body), query.clone());
    let SetExpr::Select(select) = &mut *renamed.body else { return None };
    let is_ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    if !is_ungrouped
        || select.distinct.is_some()
        || old.len() != names.len()
        || select.projection.len() != names.len()
    {
        return None;
    }
    for (item, name) in select.projection.iter_mut().zip(names) {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            return None;
        };
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::new(quote_ident(name)) };
    }
    if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) = &mut renamed.order_by {
        for key in keys {
            let Expr::Identifier(name) = &key.expr else { continue };
            match old.iter().position(|it| *it == folded(name)) {
                Some(at) => key.expr = Expr::value(Value::Number((at + 1).to_string(), false)),
                None if names.contains(&&folded(name)) => return None,
                None => {}
            }
        }
    }
    *query = renamed;
    Some(())
}

/// Gives the names in a statement over some relations their schemas, by the session's search path.
pub fn qualify_statement(context: &CatalogContext, statement: &mut ast::Statement, relations: &[TableId]) {
    Names { is_stored: false, ..Names::new(context, &context.settings.search_path(), relations) }
        .qualify(statement);
}

/// The standard body of a routine with the schemas that extensions have now.
pub(crate) fn body(context: &CatalogContext, routine: &Routine) -> Option<String> {
    let qualified = |parsed: quiver_parser::Parsed| {
        let Statement::Plannable(mut statement) = parsed.statement else { return None };
        Names::new(context, &[], &routine.reads).qualify(&mut statement);
        Some(text_of(&statement))
    };
    let statements = quiver_parser::parse(&routine.body).ok()?.into_iter().map(qualified);
    Some(statements.collect::<Option<Vec<_>>>()?.join(";\n"))
}

fn output_names(body: &SetExpr) -> Vec<String> {
    let name = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) => Some(column_name(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        _ => None,
    };
    match body {
        SetExpr::Select(select) => select.projection.iter().filter_map(name).collect(),
        SetExpr::Query(query) => output_names(&query.body),
        SetExpr::SetOperation { left, .. } => output_names(left),
        _ => Vec::new(),
    }
}

struct Names<'a> {
    context: &'a CatalogContext,
    path: Vec<u32>,
    /// The relations whose columns the SQL reads.
    relations: &'a [TableId],
    /// The type of VALUE in the constraint of a domain.
    value: Option<&'a SqlType>,
    /// Whether the SQL comes from the catalog, where it may name a schema that an extension has left.
    is_stored: bool,
    /// The names of the WITH queries that are in scope.
    with_names: Vec<String>,
    /// The WITH clause of each query that is being visited. It is taken out so that it is visited only once.
    with_clauses: Vec<Option<With>>,
}

impl<'a> Names<'a> {
    fn new(context: &'a CatalogContext, path: &[String], relations: &'a [TableId]) -> Self {
        let schemas = path.iter().filter_map(|name| Some(context.database.schema_named(name)?.id));
        let path = std::iter::once(PG_CATALOG).chain(schemas).collect();
        Names {
            context,
            path,
            relations,
            value: None,
            is_stored: true,
            with_names: Vec::new(),
            with_clauses: Vec::new(),
        }
    }

    fn qualify(mut self, tree: &mut impl VisitMut) {
        if self.is_stored {
            super::visible::name_oids(self.context, tree);
        }
        let _ = tree.visit(&mut self);
    }

    /// The first schema in which `find` has an object of this name, and that object's oid.
    fn resolve(&self, parts: &[String], find: impl Fn(u32, &str) -> Option<u32>) -> Option<(u32, u32)> {
        let found = |schema: u32| Some((schema, find(schema, parts.last()?)?));
        match parts {
            [.., schema, _] => found(self.context.database.schema_named(schema)?.id),
            _ => self.path.iter().copied().find_map(found),
        }
    }

    fn set_schema(&self, name: &mut ObjectName, schema: Option<u32>) {
        if let Some(schema) = schema.filter(|schema| *schema != PG_CATALOG) {
            let schema = Ident::new(quote_ident(&self.context.schema_name(schema)));
            name.0.splice(..name.0.len() - 1, [ObjectNamePart::Identifier(schema)]);
        }
    }

    fn extension_schema(&self, extension: Option<&str>) -> Option<u32> {
        crate::context::vector_schema::of_extension(&self.context.database, extension?)
    }

    /// The schema of a relation.
    fn relation(&self, parts: &[String]) -> Option<u32> {
        Some(self.resolve(parts, |schema, name| names::relation_in(self.context, schema, name))?.0)
    }

    fn relation_constant(&mut self, expr: &mut Expr) {
        if let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) = expr
            && let Ok(parts) = split_name(text)
            && let (Some(schema), Some(name)) = (self.relation(&parts), parts.last())
        {
            *text = format!("{}.{}", quote_ident(&self.context.schema_name(schema)), quote_ident(name));
        }
    }

    fn data_type(&self, ty: &mut DataType) {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => self.data_type(item),
            DataType::Custom(name, _) => {
                let parts = parts_of(name);
                let own = self.resolve(&parts, |schema, name| {
                    crate::context::type_names::enum_type_named(self.context, schema, name)
                        .or_else(|| crate::context::type_names::row_type_named(self.context, schema, name))
                });
                let of_extension = || self.extension_schema(members::of_type(parts.last()?));
                self.set_schema(name, own.map(|(schema, _)| schema).or_else(of_extension));
            }
            _ => {}
        }
    }

    /// Calls of user-defined functions are stored with their schemas already.
    fn function(&self, name: &mut ObjectName, first: Operand) {
        let database = &self.context.database;
        let is_defined = |schema: &str, own: &str| {
            database.schema_named(schema).is_some_and(|it| !database.routines.along(&[it.id], own).is_empty())
        };
        let extension = match &parts_of(name)[..] {
            [bare] => members::of_function(bare, first),
            [schema, own] if self.may_be_outdated(schema) && !is_defined(schema, own) => {
                members::of_qualified_function(own, first)
            }
            _ => None,
        };
        self.set_schema(name, self.extension_schema(extension));
    }

    /// Whether the schema in a name may be one that an extension has left.
    fn may_be_outdated(&self, schema: &str) -> bool {
        self.is_stored && !matches!(schema, "pg_catalog" | "information_schema" | "quiver")
    }

    /// The schema that an operator has now, if its stored form names a schema and it belongs to an extension.
    fn moved_operator(&self, schema: &str, symbol: &str, operands: Operand) -> Option<u32> {
        let (database, schema) = (&self.context.database, split_name(schema).ok()?.pop()?);
        let id = database.schema_named(&schema).map(|it| it.id);
        let mut defined = database.objects.values().filter(|it| it.operator().is_some());
        if !self.may_be_outdated(&schema) || defined.any(|it| Some(it.schema) == id && it.name == symbol) {
            return None;
        }
        let home = |operands: Operand| self.extension_schema(members::of_operator(symbol, || operands));
        if operands != Operand::Other {
            return home(operands);
        }
        // Without the types of the operands, all extensions that have such an operator must agree.
        let mut homes = Operand::OF_EXTENSIONS.into_iter().filter_map(home);
        homes.next().filter(|first| homes.all(|other| other == *first))
    }

    fn named_operator(&self, schema: u32, symbol: String) -> BinaryOperator {
        BinaryOperator::PGCustomBinaryOperator(vec![quote_ident(&self.context.schema_name(schema)), symbol])
    }

    /// Whether an expression is an array that is written as one of `citext`.
    fn is_citext_array(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Nested(inner) => self.is_citext_array(inner),
            Expr::Array(array) => array.elem.iter().any(|it| self.operand(it) == Operand::Citext),
            Expr::Cast { data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)), .. } => {
                matches!(&**item, DataType::Custom(name, _) if parts_of(name).last().is_some_and(|it| it == "citext"))
            }
            _ => false,
        }
    }

    /// Rewrites LIKE, IN and BETWEEN over `citext` with operators, which can be qualified. Without a search path, PostgreSQL
    /// would silently choose the case-sensitive operators of `text`.
    fn with_citext_operators(&self, expr: &Expr) -> Option<Expr> {
        use BinaryOperator::{And, Eq, GtEq, LtEq, PGLikeMatch};
        let (Expr::Like { expr: value, negated, .. }
        | Expr::InList { expr: value, negated, .. }
        | Expr::Between { expr: value, negated, .. }) = expr
        else {
            return None;
        };
        let schema =
            self.extension_schema(Some("citext")).filter(|_| self.operand(value) == Operand::Citext)?;
        let test = |op, right: &Expr| {
            Box::new(Expr::BinaryOp { left: value.clone(), op, right: Box::new(right.clone()) })
        };
        let explicit = Expr::Nested(match expr {
            Expr::Like { pattern, any: false, escape_char: None, .. } => test(PGLikeMatch, pattern),
            Expr::Between { low, high, .. } => {
                Box::new(Expr::BinaryOp { left: test(GtEq, low), op: And, right: test(LtEq, high) })
            }
            Expr::InList { list, .. } => {
                let (schema, items) = (
                    quote_ident(&self.context.schema_name(schema)),
                    list.iter().map(text_of).collect::<Vec<_>>(),
                );
                let right = Box::new(
                    parse_expression(&format!("ARRAY[{}]::{schema}.citext[]", items.join(", "))).ok()?,
                );
                let compare_op = BinaryOperator::PGCustomBinaryOperator(vec![schema, Eq.to_string()]);
                Box::new(Expr::AnyOp { left: value.clone(), compare_op, right, is_some: false })
            }
            _ => return None,
        });
        Some(match negated {
            true => Expr::Nested(Box::new(Expr::UnaryOp {
                op: ast::UnaryOperator::Not,
                expr: Box::new(explicit),
            })),
            false => explicit,
        })
    }

    fn operand(&self, expr: &Expr) -> Operand {
        Operand::of(expr, &|name| {
            let database = &self.context.database;
            let tables = self.relations.iter().filter_map(|id| database.tables.get(id));
            let of_tables = tables.flat_map(|table| live_columns(table)).map(|it| (&it.name, &it.ty));
            let views = self.relations.iter().filter_map(|id| database.views.get(id));
            let of_views = views.flat_map(|view| &view.columns).map(|(name, ty)| (name, ty));
            of_tables.chain(of_views).find(|(own, _)| *own == name).map(|(_, ty)| ty).or(self.value).cloned()
        })
    }
}

fn parts_of(name: &ObjectName) -> Vec<String> {
    idents(name).iter().map(folded).collect()
}

impl VisitorMut for Names<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut clause = query.with.take();
        if let Some(with) = &mut clause {
            if with.recursive {
                self.with_names.extend(with.cte_tables.iter().map(|it| folded(&it.alias.name)));
            }
            for named in &mut with.cte_tables {
                named.query.visit(self)?;
                self.with_names.extend((!with.recursive).then(|| folded(&named.alias.name)));
            }
        }
        self.with_clauses.push(clause);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        query.with = self.with_clauses.pop().flatten();
        let own = query.with.as_ref().map_or(0, |with| with.cte_tables.len());
        self.with_names.truncate(self.with_names.len() - own);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, args: None, .. } => {
                let parts = parts_of(name);
                if !matches!(&parts[..], [bare] if self.with_names.contains(bare)) {
                    let schema = self.relation(&parts);
                    self.set_schema(name, schema);
                }
            }
            TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
                self.function(name, Operand::Other)
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Some(explicit) = self.with_citext_operators(expr) {
            *expr = explicit;
        }
        match expr {
            Expr::Cast { expr, data_type: DataType::Regclass, .. } => self.relation_constant(expr),
            Expr::Cast { data_type, .. } | Expr::TypedString(ast::TypedString { data_type, .. }) => {
                self.data_type(data_type)
            }
            Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. }) => {
                let mut operand = Operand::Other;
                if let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(first))) = list.args.first_mut() {
                    if matches!(parts_of(name).pop().as_deref(), Some("nextval" | "currval" | "setval")) {
                        self.relation_constant(first);
                    }
                    operand = self.operand(first);
                }
                self.function(name, operand);
            }
            Expr::BinaryOp { left, op, right } => {
                let operands = |symbol: &str| match symbol.ends_with('~') {
                    true => self.operand(left),
                    false => self.operand(left).max(self.operand(right)),
                };
                let (schema, symbol) = match &*op {
                    BinaryOperator::PGCustomBinaryOperator(parts) if let [schema, symbol] = &parts[..] => {
                        (self.moved_operator(schema, symbol, operands(symbol)), symbol.clone())
                    }
                    other => {
                        let symbol = other.to_string();
                        (self.extension_schema(members::of_operator(&symbol, || operands(&symbol))), symbol)
                    }
                };
                if let Some(schema) = schema {
                    *op = self.named_operator(schema, symbol);
                }
            }
            // The parser drops the schema of such an operator, and PostgreSQL would compare the values as `text` without it.
            Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }
                if matches!(compare_op, BinaryOperator::Eq | BinaryOperator::NotEq)
                    && self.operand(left) == Operand::Citext
                    && self.is_citext_array(right)
                    && let Some(schema) = self.extension_schema(Some("citext")) =>
            {
                *compare_op = self.named_operator(schema, compare_op.to_string());
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// `OPERATOR(…)` has one precedence for all symbols, so parentheses have to keep the order of evaluation.
    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let is_named = |expr: &Expr| {
            matches!(expr, Expr::BinaryOp { op: BinaryOperator::PGCustomBinaryOperator(_), .. })
        };
        let is_outer_named = is_named(expr);
        if let Expr::BinaryOp { left, right, .. } = expr {
            for side in [left, right] {
                if is_named(side) || is_outer_named && matches!(**side, Expr::BinaryOp { .. }) {
                    **side = Expr::Nested(side.clone());
                }
            }
        }
        ControlFlow::Continue(())
    }
}
