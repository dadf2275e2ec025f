//! WITH queries. The plan of a WITH query is inserted wherever it is read, and its rows are shared if it is volatile, locks rows
//! or is MATERIALIZED. In a recursive query the first term decides the columns, and the second reads a work table that has them.

use super::from::{renamed, scan};
use super::set_operations::{common_types, keeps_duplicates};
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{call, columns, in_place_of, project};
use crate::bind::context::Binder;
use crate::bind::expressions::declared_domains::common_domain;
use crate::bind::legacy::{casts_recursive_term, recursive_term_by_name};
use crate::bind::names::scope::Cte;
use crate::bind::types::{keys, modifiers};
use arrow::datatypes::Schema;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::{
    Distinct, Filter, Limit, LogicalPlan, Projection, RecursiveQuery, Sort, TableScan,
};
use datafusion::sql::sqlparser::ast::{
    self, CteAsMaterialized, Query, SetExpr, SetOperator, visit_relations,
};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_exec::{
    WorkTable, behind_barrier, is_volatile, locks_rows, shared_in_one_plan, shared_input, shared_query,
};
use quiver_functions::typed_as;
use quiver_parser::{at_span, folded, in_dependency_order, relations_read};
use quiver_types::{from_datafusion, rounds_by_modifier, to_datafusion, without_modifier};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::ControlFlow;
use std::sync::Arc;

impl Analyzer<'_> {
    /// Makes the queries of a WITH readable. `query` is the one that has the WITH, unless that is a statement that writes.
    pub(super) fn with(&mut self, with: &ast::With, query: Option<&Query>) -> Result<()> {
        // A definition is stored in a valid order. In one of a released version, the name of a later query means a table.
        if self.is_stored {
            return self.with_queries(with.cte_tables.iter().collect(), with.recursive, query);
        }
        if let Some(ordered) = in_dependency_order(with) {
            return self.with_queries(ordered, with.recursive, query);
        }
        // Released versions take the name of a later query for that of a table, which is valid if the table exists.
        self.with_queries(with.cte_tables.iter().collect(), true, query).map_err(|error| {
            match error.state() {
                SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_COLUMN => Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "mutual recursion between WITH items is not implemented",
                ),
                _ => error,
            }
        })
    }

    fn with_queries(
        &mut self,
        ctes: Vec<&ast::Cte>,
        is_recursive: bool,
        query: Option<&Query>,
    ) -> Result<()> {
        let first = self.ctes.len();
        for cte in ctes {
            let name = folded(&cte.alias.name);
            if self.ctes[first..].iter().any(|known| known.name == name) {
                let message = format!("WITH query name \"{name}\" specified more than once");
                return Err(at_span(Error::new(SqlState::DUPLICATE_ALIAS, message), cte.alias.name.span));
            }
            let known = self.ctes.len();
            let mut rows = match is_recursive {
                true => self
                    .recursive(cte, &name)
                    .map_err(|error| misplaced_reference(error, &cte.query, &name))?,
                false => self.relation_query(&cte.query)?,
            };
            self.ctes.truncate(known);
            let width = rows.names.len();
            rows.names = renamed(rows.names, width, &cte.alias, "WITH query")?;
            let mut once = None;
            if is_volatile(&rows.plan) || self.binder.reads.locks_rows() && locks_rows(&rows.plan) {
                let is_repeated = query.is_some_and(|query| is_read_twice(query, cte));
                let id = BuildHasherDefault::<DefaultHasher>::default().hash_one((
                    self.binder.text_id,
                    cte,
                    cte.alias.name.span,
                ));
                match self.can_share(&rows.plan) {
                    false if is_repeated => {
                        return Err(Error::unsupported(format!(
                            "reading the WITH query \"{name}\", which is volatile and depends on an outer query, more than once"
                        )));
                    }
                    false => {}
                    true if shared_input(&rows.plan).is_some() && !self.binder.shares_with_queries => {}
                    true if is_repeated || self.binder.shares_with_queries || locks_rows(&rows.plan) => {
                        rows.plan = shared_query(id, self.binder.shares_with_queries, rows.plan);
                    }
                    true => once = Some((id, self.outer.len())),
                }
            } else if cte.materialized == Some(CteAsMaterialized::Materialized) && rows.untyped.is_empty() {
                rows.plan = self.materialized(rows.plan, cte, query)?;
            }
            self.ctes.push(Cte { name, rows, is_step: false, once });
        }
        Ok(())
    }

    /// Keeps the conditions and sorts of its readers out of a WITH query, and computes it once if it can.
    fn materialized(
        &mut self,
        plan: LogicalPlan,
        cte: &ast::Cte,
        query: Option<&Query>,
    ) -> Result<LogicalPlan> {
        // The readers of a sorted query keep its order, for which they have to see its sort.
        let shows_order =
            cte.query.order_by.is_some() && !query.is_some_and(|query| is_read_twice(query, cte));
        match self.can_share(&plan) && !shows_order {
            true => Ok(shared_in_one_plan(plan)),
            false if matches!(plan, LogicalPlan::Limit(_)) => Ok(plan),
            false => behind_barrier(plan, self.qualifier("materialized")).map_err(from_datafusion),
        }
    }

    /// The rows of a WITH query for one place that reads it. A subquery may run for each outer row, and a recursive term for each
    /// step.
    pub(super) fn with_query_rows(&self, at: usize) -> AnalyzedQuery {
        let Cte { rows, once, .. } = &self.ctes[at];
        let is_repeated = |(_, levels): &(u64, usize)| {
            self.outer.iter().skip(*levels).any(|it| !it.visible.relations.is_empty())
                || self.ctes[at..].iter().any(|it| it.is_step)
        };
        match once.filter(is_repeated) {
            Some((id, _)) => {
                AnalyzedQuery { plan: shared_query(id, false, rows.plan.clone()), ..rows.clone() }
            }
            None => rows.clone(),
        }
    }

    /// A query of WITH RECURSIVE, which may read itself.
    fn recursive(&mut self, cte: &ast::Cte, name: &str) -> Result<AnalyzedQuery> {
        let mut query = cte.query.as_ref();
        while let Query { body, with: None, order_by: None, limit_clause: None, fetch: None, locks, .. } =
            query
            && let (SetExpr::Query(inner), []) = (body.as_ref(), locks.as_slice())
        {
            query = inner;
        }
        let is_own = |relation: &ast::ObjectName| matches!(quiver_parser::idents(relation).as_slice(), [only] if folded(only) == name);
        let names_itself = |relation: &ast::ObjectName| {
            if is_own(relation) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let (quantifier, left, right) = match query.body.as_ref() {
            SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right }
                if visit_relations(right, names_itself).is_break() =>
            {
                (*set_quantifier, left, right)
            }
            _ => return self.query(query, Untyped::AsText),
        };
        if let Some(with) = &query.with {
            self.with(with, Some(query))?;
        }
        let mut first = self.body(left, &[], Untyped::AsText)?;
        // Later iterations may have different scales from the first, unless the statement declares the column's scale.
        // The scale of an item or a field does not count, because released versions do not round to it.
        let own_scales = |at| {
            Some(first.type_at(at))
                .filter(|ty| rounds_by_modifier(ty) && !modifiers::keeps(&first.plan, at, false))
                .as_ref()
                .map(without_modifier)
        };
        let (types, names) =
            ((0..first.names.len()).map(own_scales).collect::<Vec<_>>(), first.names.clone());
        let (collations, domains) = (first.outer_collations(), first.domains.clone());
        first = AnalyzedQuery {
            collations,
            domains,
            ..AnalyzedQuery::new(first.typed_as(&types, self.binder)?, names)
        };
        first.plan = with_plain_fields(first.plan)?;
        // Later iterations may produce NULL where the first does not.
        let fields =
            first.plan.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        let table = self.qualifier(name);
        let own = table.table().to_owned();
        let plan =
            scan(table, Arc::new(WorkTable::new(&own, Arc::new(Schema::new(fields.collect::<Vec<_>>())))))?;
        let names = renamed(first.names.clone(), first.names.len(), &cte.alias, "WITH query")?;
        let rows = AnalyzedQuery {
            collations: first.collations.clone(),
            domains: first.domains.clone(),
            ..AnalyzedQuery::new(plan, names)
        };
        self.ctes.push(Cte { name: name.to_owned(), rows, is_step: true, once: None });
        let next = self.body(right, &[], Untyped::Kept)?;
        if !check_term(&next.plan, right, &own, name).map_err(from_datafusion)? {
            // The name referred to a nested WITH query, so this query is not recursive.
            let mut rows =
                self.set_operation(SetOperator::Union, quantifier, first, next, Untyped::AsText)?;
            let order = match &query.order_by {
                Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) => keys.as_slice(),
                _ => &[],
            };
            rows = self.ordered_by_columns(rows, order)?;
            rows.plan = self.limited(rows.plan, query)?;
            return Ok(rows);
        }
        if query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some() {
            let clause = if query.order_by.is_some() { "ORDER BY" } else { "LIMIT" };
            let message = format!("{clause} in a recursive query is not implemented");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let (quantifier, next) = recursive_term_by_name(quantifier, &first.names, next)?;
        let is_distinct = !keeps_duplicates(quantifier)?;
        let mut types = common_types(SetOperator::Union, &first, &next)?;
        for (at, both) in types.iter_mut().enumerate() {
            let own = first.type_at(at);
            if let Some(both) =
                both.as_ref().filter(|both| **both != own && next.type_at(at) != SqlType::Unknown)
                && !casts_recursive_term(&next.type_at(at), &own)
            {
                let message = format!(
                    "recursive query \"{name}\" column {} has type {own} in non-recursive term but type {both} overall",
                    at + 1
                );
                return Err(Error::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("Cast the output of the non-recursive term to the correct type."));
            }
            if is_distinct {
                keys::check_equality(&own)?;
            }
            *both = Some(own);
        }
        for (at, domain) in first.domains.iter_mut().enumerate() {
            *domain = common_domain([*domain, next.domain_at(at)]);
        }
        let next = with_plain_fields(next.typed_as(&types, self.binder)?)?;
        let plan = RecursiveQuery::try_new(own, Arc::new(first.plan), Arc::new(next), is_distinct);
        Ok(AnalyzedQuery { plan: LogicalPlan::RecursiveQuery(plan.map_err(from_datafusion)?), ..first })
    }
}

/// Replaces the error for an unknown table with 42P19, if a query of WITH RECURSIVE reads itself outside of a recursive term.
fn misplaced_reference(error: Error, query: &Query, name: &str) -> Error {
    let is_among = |read: Vec<String>| read.iter().any(|it| it == name);
    let within = |part| format!("recursive reference to query \"{name}\" must not appear within {part}");
    let message = match query.body.as_ref() {
        _ if error.state() != SqlState::UNDEFINED_TABLE || !is_among(relations_read(query)) => return error,
        SetExpr::SetOperation { op: SetOperator::Union, left, .. } => match is_among(relations_read(left)) {
            true => within("its non-recursive term"),
            false if is_among(relations_read(&query.with)) => within("a subquery"),
            false => return error,
        },
        _ => format!(
            "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
        ),
    };
    Error::new(SqlState::INVALID_RECURSION, message)
}

/// The fields of both terms must be alike in all their metadata, so each gets its SQL type and nothing more. The logical fields
/// do not tell whether that is so already: the operator of a union, and the value that replaces a parameter, can have further
/// metadata.
fn with_plain_fields(term: LogicalPlan) -> Result<LogicalPlan> {
    let mut outputs = columns(&term);
    for (at, field) in term.schema().fields().iter().enumerate() {
        let Some(ty) = SqlType::of_field(field) else { continue };
        outputs[at] = in_place_of(call(typed_as(&ty), vec![outputs[at].clone()]), &term, at);
    }
    project(term, outputs)
}

/// Whether a term reads the work table of this name. Raises 42P19 for the uses that PostgreSQL forbids: each row of an iteration
/// must be used once, independently of the others. Released versions accept an outer join or an aggregate over these rows, so
/// these stay valid where an iteration without rows can end the query.
fn check_term(term: &LogicalPlan, tree: &SetExpr, name: &str, written: &str) -> DfResult<bool> {
    let refused = |what: &str| {
        let message = format!("recursive reference to query \"{written}\" must not appear {what}");
        Err(to_datafusion(Error::new(SqlState::INVALID_RECURSION, message)))
    };
    let (outside, all) = (references(term, name, false)?, references(term, name, true)?);
    if all > outside {
        return refused("within a subquery");
    }
    // A WITH query within the term may hold the one reference, and be read several times.
    if all > 1 && relations_read(tree).iter().filter(|it| *it == written).count() != 1 {
        return refused("more than once");
    }
    let is_unfiltered = |side: &LogicalPlan| {
        let filters_side = |node: &LogicalPlan| {
            let LogicalPlan::Filter(filter) = node else { return Ok(false) };
            Ok(filter.predicate.column_refs().into_iter().any(|column| side.schema().has_column(column)))
        };
        Ok::<_, DataFusionError>(references(side, name, false)? > 0 && !term.exists(filters_side)?)
    };
    let may_lack = |node: &LogicalPlan| {
        let LogicalPlan::Join(join) = node else { return Ok(false) };
        match join.join_type {
            JoinType::Left => is_unfiltered(&join.right),
            JoinType::Right => is_unfiltered(&join.left),
            JoinType::Full => Ok(is_unfiltered(&join.left)? || is_unfiltered(&join.right)?),
            _ => Ok(false),
        }
    };
    if all > 0 && term.exists(may_lack)? {
        return refused("within an outer join");
    }
    let (mut own, mut has_condition) = (term, false);
    while let LogicalPlan::Projection(Projection { input, .. })
    | LogicalPlan::Filter(Filter { input, .. })
    | LogicalPlan::Sort(Sort { input, .. })
    | LogicalPlan::Limit(Limit { input, .. })
    | LogicalPlan::Distinct(Distinct::All(input)) = own
    {
        has_condition |= matches!(own, LogicalPlan::Filter(_));
        own = input;
    }
    match own {
        LogicalPlan::Aggregate(aggregate)
            if all > 0
                && !aggregate.aggr_expr.is_empty()
                && aggregate.group_expr.is_empty()
                && !has_condition =>
        {
            let message = "aggregate functions are not allowed in a recursive query's recursive term";
            Err(to_datafusion(Error::new(SqlState::INVALID_RECURSION, message)))
        }
        _ => Ok(all > 0),
    }
}

/// How often a term reads the query's own rows.
fn references(term: &LogicalPlan, name: &str, in_subqueries: bool) -> DfResult<usize> {
    let mut found = 0;
    let mut count = |node: &LogicalPlan| {
        Ok(match node {
            LogicalPlan::RecursiveQuery(inner) if inner.name == name => TreeNodeRecursion::Jump,
            LogicalPlan::TableScan(scan) => {
                found += usize::from(reads(scan, name));
                TreeNodeRecursion::Continue
            }
            _ => TreeNodeRecursion::Continue,
        })
    };
    match in_subqueries {
        true => term.apply_with_subqueries(&mut count)?,
        false => term.apply(&mut count)?,
    };
    Ok(found)
}

fn reads(scan: &TableScan, name: &str) -> bool {
    source_as_provider(&scan.source)
        .is_ok_and(|provider| provider.downcast_ref::<WorkTable>().is_some_and(|table| table.name() == name))
}

/// Whether a query names one of its WITH queries more than once.
fn is_read_twice(query: &Query, cte: &ast::Cte) -> bool {
    let name = folded(&cte.alias.name);
    let uses = |query: &Query| {
        let mut uses = 0;
        let _ = visit_relations(query, |relation| {
            uses += usize::from(
                matches!(quiver_parser::idents(relation).as_slice(), [only] if folded(only) == name),
            );
            ControlFlow::<()>::Continue(())
        });
        uses
    };
    // A recursive query's reference to itself reads the rows of a step, and does not run it again.
    uses(query) > uses(&cte.query) + 1
}

impl Binder {
    /// A binder for the parts of a statement with WITH, each of which analyses the WITH queries anew.
    pub fn for_parts_of(&self, statement: &Query) -> Binder {
        let mut ctes = statement.with.iter().flat_map(|with| &with.cte_tables);
        let mut binder = self.clone();
        binder.shares_with_queries = ctes.any(|cte| is_read_twice(statement, cte));
        binder
    }
}
