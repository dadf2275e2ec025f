//! Resolves the relation that a statement writes to. A write to a simple view goes to the table below it: the plan has that
//! table's columns, and the statement sees the view's columns as expressions over them. A view with an INSTEAD OF trigger ends
//! the descent.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::{alias, columns, filter, project};
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use crate::bind::names::relations::RelationName;
use crate::bind::names::scope::{Relation, Source, Visible};
use crate::bind::queries::from::scan;
use crate::bind::queries::locking::Locked;
use crate::bind::reads;
use datafusion::common::{DFSchema, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use quiver_base::{Error, Result, SqlState};

use quiver_catalog::{CheckOption, Table, TriggerEvent, View};
use quiver_exec::{CollectionTable, ROW_COLUMN, SHARD_COLUMN};
use quiver_pg_catalog::described_columns;
use quiver_pg_catalog::simple_views::SimpleView;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The target of an INSERT, an UPDATE, a DELETE, a MERGE or a COPY FROM.
pub struct WriteTarget {
    /// The table that receives the rows. It [is a view](Table::is_view) if a trigger receives them.
    pub table: Arc<Table>,
    /// The binder whose role needs the privileges on that table, and the table's position among the requirements.
    pub(super) binder: Binder,
    pub(in crate::bind) used: usize,
    /// The views on the way to the table, the named one first.
    levels: Vec<Level>,
    event: TriggerEvent,
}

struct Level {
    view: Arc<View>,
    query: SimpleView,
    /// The binder for the view's query.
    binder: Binder,
    /// The view's position among the requirements.
    pub(in crate::bind) used: usize,
}

fn verb(event: TriggerEvent) -> &'static str {
    match event {
        TriggerEvent::Insert => "insert into",
        TriggerEvent::Update => "update",
        TriggerEvent::Delete | TriggerEvent::Truncate => "delete from",
    }
}

fn not_updatable(view: &View, event: TriggerEvent, reason: &str) -> Error {
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("cannot {} view \"{}\"", verb(event), view.name),
    )
    .with_detail(format!("Views {reason} are not automatically updatable."))
    .with_hint(format!("Provide an INSTEAD OF {} trigger.", event.keyword()))
}

impl Binder {
    /// Finds the target of a write by its name in a statement.
    pub fn write_target(&self, name: &RelationName, event: TriggerEvent) -> Result<WriteTarget> {
        let (mut binder, mut relation, mut levels) = (self.clone(), self.relation(name)?, Vec::new());
        loop {
            if let reads::Relation::View(view) = &relation {
                self.check_view_allowed(view)?;
            }
            let used = binder.use_relation(relation.clone());
            let view = match relation {
                reads::Relation::Table(table) if table.is_materialized() => {
                    return Err(Error::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        format!("cannot change materialized view \"{}\"", table.name),
                    ));
                }
                reads::Relation::Table(table) => {
                    self.reads.note_linked(&self.database, &table);
                    return Ok(WriteTarget { table, binder, used, levels, event });
                }
                reads::Relation::View(view) if view.has_instead_trigger(event) => {
                    return Ok(WriteTarget { table: Arc::new(view.as_table()), binder, used, levels, event });
                }
                reads::Relation::View(view) => view,
            };
            let query = SimpleView::of(&self.database, &view)
                .map_err(|reason| not_updatable(&view, event, reason))?;
            if event != TriggerEvent::Delete && query.columns.iter().all(Option::is_none) {
                return Err(not_updatable(&view, event, "that have no updatable columns"));
            }
            self.reads.requirements.with_use(used, |it| {
                (it.inserted, it.is_deleted) =
                    ((event == TriggerEvent::Insert).then(Vec::new), event == TriggerEvent::Delete);
            });
            self.reads.note_all();
            let table = self.database.tables.get(&query.base).cloned().map(reads::Relation::Table);
            let base =
                table.or_else(|| self.database.views.get(&query.base).cloned().map(reads::Relation::View));
            (binder, relation) =
                (binder.for_view(&view), base.ok_or_else(|| Error::internal("a view without its base"))?);
            levels.push(Level { view, query, binder: binder.clone(), used });
        }
    }
}

impl WriteTarget {
    /// Whether the statement names a view that passes the rows on to another relation.
    pub fn is_indirect(&self) -> bool {
        !self.levels.is_empty()
    }

    /// Forgets the columns that only the queries of the views read. As in PostgreSQL, the relations below a view need SELECT, and
    /// apply its policies, only if the statement reads a column of the view.
    pub(super) fn forget_reads_of_views(&self) {
        let requirements = &self.binder.reads.requirements;
        if let Some((named, below)) = self.levels.split_first()
            && requirements.with_use(named.used, |it| it.selected.is_none())
        {
            for used in below.iter().map(|level| level.used).chain([self.used]) {
                requirements.with_use(used, |it| it.selected = None);
            }
        }
    }

    /// The relation that the statement names, with its columns.
    pub fn named(&self) -> Arc<Table> {
        self.levels.first().map_or_else(|| self.table.clone(), |level| Arc::new(level.view.as_table()))
    }

    /// The position in the table of a column of the [named](Self::named) relation, which the statement inserts or updates.
    pub fn assigned(&self, position: usize, event: TriggerEvent) -> Result<usize> {
        self.descend(None, position, event)
    }

    /// The defaults of the views by the positions of the table's columns, those of outer views first.
    pub fn view_defaults(&self) -> Result<Vec<(usize, &String)>> {
        let mut all = Vec::new();
        for (depth, level) in self.levels.iter().enumerate() {
            for (id, sql) in &level.view.defaults {
                all.push((self.descend(Some(depth), usize::from(id.0) - 1, TriggerEvent::Insert)?, sql));
            }
        }
        Ok(all)
    }

    /// Whether one of the views may show `ctid` or `xmin`.
    pub fn shows_row_place(&self) -> bool {
        self.levels
            .iter()
            .map(|it| it.view.sql.to_ascii_lowercase())
            .any(|it| it.contains("ctid") || it.contains("xmin"))
    }

    /// Follows a written column down to the table, from the named view or from the level whose default it gets. A default needs
    /// privileges only below its own view.
    fn descend(&self, of_default: Option<usize>, mut position: usize, event: TriggerEvent) -> Result<usize> {
        for (depth, Level { view, query, used, .. }) in
            self.levels.iter().enumerate().skip(of_default.unwrap_or(0))
        {
            if of_default != Some(depth) {
                self.binder.reads.requirements.with_use(*used, |it| {
                    if event == TriggerEvent::Insert { &mut it.inserted } else { &mut it.updated }
                        .get_or_insert_default()
                        .push(position);
                });
            }
            position = query.columns[position].ok_or_else(|| {
                let message = format!(
                    "cannot {} column \"{}\" of view \"{}\"",
                    verb(event),
                    view.columns[position].0,
                    view.name
                );
                Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(
                    "View columns that are not columns of their base relation are not updatable.",
                )
            })?;
        }
        Ok(position)
    }

    /// The conditions of WITH CHECK OPTION over a row of the table, each with the name of its view.
    pub fn check_options(&self, row: impl FnOnce() -> Result<Arc<DFSchema>>) -> Result<Vec<(Expr, String)>> {
        let option = |level: &Level| level.view.options.check_option;
        if self.event == TriggerEvent::Delete || self.levels.iter().all(|it| option(it).is_none()) {
            return Ok(Vec::new());
        }
        let is_checked = |at: usize| {
            option(&self.levels[at]).is_some()
                || self.levels[..at].iter().any(|it| option(it) == Some(CheckOption::Cascaded))
        };
        self.conditions(&*row()?, is_checked)
    }

    /// The conditions of all views in the same form, if one of the views is a security barrier.
    pub fn barrier_conditions(
        &self,
        row: impl FnOnce() -> Result<Arc<DFSchema>>,
    ) -> Result<Vec<(Expr, String)>> {
        match self.levels.iter().any(|it| it.view.options.security_barrier == Some(true)) {
            true => self.conditions(&*row()?, |_| true),
            false => Ok(Vec::new()),
        }
    }

    fn conditions(&self, row: &DFSchema, is_wanted: impl Fn(usize) -> bool) -> Result<Vec<(Expr, String)>> {
        let (_, conditions) =
            Analyzer::over_table(&self.binder, &self.table, row).through_views(self, 0, Clause::Returning)?;
        let wanted = conditions.into_iter().filter(|(at, _)| is_wanted(*at));
        Ok(wanted.map(|(at, it)| (it, self.levels[at].view.name.clone())).collect())
    }
}

impl<'a> Analyzer<'a> {
    /// An analyser for which the first relation of [`Self::rows_of`] is the target.
    pub fn writing(binder: &'a Binder, target: &'a WriteTarget) -> Analyzer<'a> {
        Analyzer { target: Some(target), ..Analyzer::new(binder) }
    }

    /// An analyser for the clauses of an INSERT. Each relation of `schema` is a row of the target's table.
    pub fn over_target(binder: &'a Binder, target: &WriteTarget, schema: &DFSchema) -> Result<Analyzer<'a>> {
        let (mut analyzer, mut visible) =
            (Analyzer::over_table(binder, &target.table, schema), Visible::default());
        if let Some(own) = analyzer.scope.relations.first_mut() {
            own.source = Source::Table(target.table.clone());
        }
        for at in 0..analyzer.scope.relations.len() {
            // The columns of `excluded` need the same privileges as the table's own.
            analyzer.scope.relations[at].used = Some(target.used);
            visible.append(Visible::of(analyzer.through_views(target, at, Clause::Where)?.0));
        }
        analyzer.scope.visible = visible;
        Ok(analyzer)
    }

    /// Returns the target's rows with their storage locations, and the relation that the statement calls `name`.
    pub(in crate::bind) fn target_rows(
        &mut self,
        target: &WriteTarget,
        name: &str,
    ) -> Result<(LogicalPlan, usize)> {
        let qualifier = self.qualifier(name);
        let (mut plan, source) = match self.binder.database.views.get(&target.table.id) {
            Some(view) => (self.rows_for_trigger(view, &qualifier)?, Source::View(view.clone())),
            None => (
                scan(qualifier.clone(), CollectionTable::in_query(target.table.clone(), true))?,
                Source::Table(target.table.clone()),
            ),
        };
        let relation = Relation::new(
            Some(name.to_owned()),
            Some(qualifier.clone()),
            plan.schema().fields().clone(),
            source,
        );
        self.scope.relations.push(Relation { used: Some(target.used), ..relation });
        let (at, conditions) = self.through_views(target, self.scope.relations.len() - 1, Clause::Where)?;
        for (level, condition) in conditions {
            plan =
                self.behind_barrier_of(&target.levels[level].view, filter(plan, condition)?, &qualifier)?;
        }
        Ok((plan, at))
    }

    /// The rows of a view with an INSTEAD OF trigger, in the shape of a table's rows. They have no storage locations.
    fn rows_for_trigger(&mut self, view: &View, qualifier: &TableReference) -> Result<LogicalPlan> {
        let rows = self.view(view, &Locked::default())?.plan;
        let named =
            columns(&rows).into_iter().zip(&view.columns).map(|(column, (name, _))| column.alias(name));
        let all = named.chain([SHARD_COLUMN, ROW_COLUMN].map(|name| lit(0_i64).alias(name))).collect();
        self.behind_barrier_of(view, alias(project(rows, all)?, qualifier.clone())?, qualifier)
    }

    fn behind_barrier_of(
        &self,
        view: &View,
        plan: LogicalPlan,
        qualifier: &TableReference,
    ) -> Result<LogicalPlan> {
        if view.options.security_barrier != Some(true) {
            return Ok(plan);
        }
        self.binder.reads.requirements.note_barrier_view();
        quiver_exec::behind_barrier(plan, qualifier.clone()).map_err(from_datafusion)
    }

    /// Puts the views of the target over the relation at a position, which is its table. Returns the outermost relation, and the
    /// conditions of the views with their levels, the innermost first.
    fn through_views(
        &mut self,
        target: &WriteTarget,
        mut at: usize,
        clause: Clause,
    ) -> Result<(usize, Vec<(usize, Expr)>)> {
        let mut conditions = Vec::new();
        for (depth, Level { view, query, binder, used }) in target.levels.iter().enumerate().rev() {
            let below = &mut self.scope.relations[at];
            let name = below.name.replace(query.base_name.clone());
            (below.names, below.has_alias) = (query.base_columns.clone(), false);
            let mut inside = Analyzer {
                qualifiers: std::mem::take(&mut self.qualifiers),
                is_stored: true,
                ..Analyzer::new(binder)
            };
            (inside.scope.relations, inside.scope.visible) =
                (std::mem::take(&mut self.scope.relations), Visible::of(at));
            let outputs = inside.select_list(&query.select.projection, Clause::Select)?;
            if inside.scope.has.aggregates || inside.scope.has.windows || inside.scope.has.sets {
                return Err(not_updatable(
                    view,
                    target.event,
                    "that return aggregate, window or set-returning functions",
                ));
            }
            let values = outputs
                .into_iter()
                .zip(&view.columns)
                .map(|(it, (_, ty))| inside.typing().adapt(it.value, ty));
            let untyped = values.collect::<Result<Vec<_>>>()?.into_iter().enumerate().collect();
            if let Some(condition) = &query.select.selection {
                let condition = match clause {
                    Clause::Where => inside.filter_condition(condition, clause),
                    _ => inside.in_clause(clause, |it| it.boolean(condition, "WHERE")),
                };
                conditions.push((depth, condition?));
            }
            (self.scope.relations, self.qualifiers) = (inside.scope.relations, inside.qualifiers);
            let fields = view.columns.iter().map(|(name, ty)| ty.field(name, true)).collect();
            let domains = described_columns(&self.binder.database, view).iter().map(|it| it.domain).collect();
            let relation =
                Relation::new(name, Some(self.qualifier(&view.name)), fields, Source::View(view.clone()));
            self.scope.relations.push(Relation { untyped, used: Some(*used), domains, ..relation });
            at = self.scope.relations.len() - 1;
        }
        Ok((at, conditions))
    }

    /// Analyses a WHEN NOT MATCHED clause of MERGE, which cannot refer to the target.
    pub fn without_target<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let all = self.scope.visible.clone();
        self.scope.visible =
            Visible { relations: all.relations[1..].to_vec(), columns: all.columns[1..].to_vec() };
        let result = read(self);
        self.scope.visible = all;
        result
    }
}
