//! EXPLAIN: the physical plan as PostgreSQL clients expect it, one column "QUERY PLAN" of lines or one JSON document.

pub(super) mod utility;
mod with;

use crate::outcome::{Outcome, Tag};
use crate::statement::Bound;
use crate::statement::long_lists::without_long_lists;
use crate::statement::plan_line::{WIDTH, brief, wrapped};
use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::metrics::MetricValue;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{DisplayFormatType, ExecutionPlan};
use datafusion::sql::sqlparser::ast::{self, UtilityOption};
use futures::TryStreamExt;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_exec::{RowEstimates, Rows, plan_for_each_row, relation_read, unused_indexes};
use quiver_types::from_datafusion;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Instant;

/// Options of EXPLAIN.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExplainOptions {
    pub(super) analyze: bool,
    verbose: bool,
    json: bool,
    /// COSTS OFF, which hides the row estimates.
    hides_estimates: bool,
    /// The statement reads rows that the role must not see, so neither estimates nor counts may be shown.
    hides_counts: bool,
}

impl ExplainOptions {
    /// These options for a statement that may have hidden rows.
    pub(crate) fn hiding_counts(self, hides_counts: bool) -> ExplainOptions {
        ExplainOptions { hides_counts, hides_estimates: self.hides_estimates || hides_counts, ..self }
    }

    /// The result schema, which has one column.
    pub(crate) fn schema(self) -> SchemaRef {
        let ty = if self.json { SqlType::Json } else { SqlType::Text };
        Arc::new(Schema::new(vec![ty.field("QUERY PLAN", true)]))
    }
}

/// Splits EXPLAIN into its options and the explained statement.
pub(crate) fn options(statement: &ast::Statement) -> Result<(ExplainOptions, &ast::Statement)> {
    let ast::Statement::Explain { analyze, verbose, statement, options, .. } = statement else {
        return Err(Error::internal("no EXPLAIN"));
    };
    let mut found = ExplainOptions { analyze: *analyze, verbose: *verbose, ..ExplainOptions::default() };
    for option in options.iter().flatten() {
        apply(&mut found, option)?;
    }
    Ok((found, statement))
}

fn apply(options: &mut ExplainOptions, option: &UtilityOption) -> Result<()> {
    let name = option.name.value.to_lowercase();
    let value = option.arg.as_ref().map(|arg| arg.to_string().trim_matches('\'').to_lowercase());
    let on = !matches!(value.as_deref(), Some("false" | "off" | "0"));
    match name.as_str() {
        "analyze" => options.analyze = on,
        "verbose" => options.verbose = on,
        "format" => match value.as_deref() {
            Some("json") => options.json = true,
            Some("text") => options.json = false,
            Some(other) => {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("EXPLAIN format \"{other}\" is not supported"),
                ));
            }
            None => return Err(Error::new(SqlState::SYNTAX_ERROR, "format requires a parameter")),
        },
        "costs" => options.hides_estimates = !on,
        "buffers" | "timing" | "summary" | "settings" | "wal" | "generic_plan" => {}
        other => {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                format!("unrecognized EXPLAIN option \"{other}\""),
            ));
        }
    }
    Ok(())
}

/// Explains a bound statement.
pub(crate) async fn execute(
    ctx: &mut StatementContext<'_>,
    options: &ExplainOptions,
    bound: &Bound,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    if let Bound::With(with) = bound {
        return rendered(options, &Box::pin(with::explain(ctx, options, with, params, types)).await?);
    }
    let writes = !matches!(bound, Bound::Query(_));
    let planned = ExplainOptions { analyze: options.analyze && !writes, ..*options };
    let mut explained = explain_bound(ctx, &planned, bound, params, types).await?;
    if options.analyze && writes {
        let start = explained.begin_write(ctx);
        let outcome = Box::pin(super::run_bound(ctx, bound, params, types)).await;
        end_write(ctx, outcome, start, &mut explained).await?;
    }
    rendered(options, &explained)
}

/// Explains a query, or the query that finds the rows of a write.
async fn explain_bound(
    ctx: &mut StatementContext<'_>,
    options: &ExplainOptions,
    bound: &Bound,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Explained> {
    let of_change;
    let (logical, head) = match bound {
        Bound::Query(query) => (Some(&query.plan), None),
        Bound::Insert(insert) => {
            (insert.query().map(|query| &query.plan), Some(format!("Insert on {}", insert.table.name)))
        }
        Bound::Change(change) => {
            let word = if change.is_update() { "Update" } else { "Delete" };
            of_change = change.explained_plan()?;
            (Some(&of_change), Some(format!("{word} on {}", change.table.name)))
        }
        Bound::Merge(merge) => (Some(&merge.finder.plan), Some(format!("Merge on {}", merge.table.name))),
        Bound::Call(_) => return Err(Error::unsupported("EXPLAIN of CALL")),
        Bound::With(_) => return Err(Error::internal("a WITH that writes is nested in another")),
        Bound::Explain(..) => return Err(Error::unsupported("EXPLAIN of EXPLAIN")),
    };
    let binder = Binder::new(ctx, &[]);
    Ok(Explained { head, ..explain(&ctx.lend(), &binder, options, logical, params, types).await? })
}

fn rendered(options: &ExplainOptions, explained: &Explained) -> Result<Outcome> {
    let text: Vec<String> = if options.json {
        vec![serde_json::to_string_pretty(&explained.json()).unwrap_or_default()]
    } else {
        explained.lines()
    };
    let schema = options.schema();
    let column: ArrayRef = Arc::new(StringArray::from(text));
    let batch = RecordBatch::try_new(schema.clone(), vec![column])?;
    Ok(Outcome::Rows { schema, rows: Rows::Batches(vec![batch]), tag: Tag::Fixed("EXPLAIN".to_owned()) })
}

struct Explained {
    /// The line that names the table of a write.
    head: Option<String>,
    /// The statements that write in the WITH clause, with their names.
    parts: Vec<(String, Explained)>,
    nodes: Option<Arc<dyn ExecutionPlan>>,
    /// Scans describe their partitions by the catalog of this state, so it must outlive the rendering.
    _state: Option<Arc<SessionState>>,
    /// Operators that run a plan for each row, with that plan.
    inner: Vec<[Arc<dyn ExecutionPlan>; 2]>,
    /// It stays empty if the estimates are hidden.
    estimates: RowEstimates,
    analyzed: bool,
    verbose: bool,
    hides_estimates: bool,
    hides_counts: bool,
    planning_ms: f64,
    execution_ms: f64,
    rows: usize,
    /// The node that answered, and whether it is the leader.
    answered_by: Option<(u64, bool)>,
}

async fn explain(
    ctx: &StatementContext<'_>,
    binder: &Binder,
    options: &ExplainOptions,
    logical: Option<&LogicalPlan>,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Explained> {
    let mut explained = Explained {
        head: None,
        parts: Vec::new(),
        nodes: None,
        _state: None,
        inner: Vec::new(),
        estimates: RowEstimates::default(),
        analyzed: options.analyze,
        verbose: options.verbose,
        hides_estimates: options.hides_estimates,
        hides_counts: options.hides_counts,
        planning_ms: 0.0,
        execution_ms: 0.0,
        rows: 0,
        answered_by: Some((ctx.cluster.membership().own_number(), ctx.cluster.leadership().is_serving()))
            .filter(|(node, _)| *node > 0),
    };
    let Some(logical) = logical else { return Ok(explained) };
    run(binder, logical, params, types, &mut explained).await?;
    Ok(explained)
}

async fn run(
    binder: &Binder,
    logical: &LogicalPlan,
    params: &[ParamValue],
    types: &[SqlType],
    explained: &mut Explained,
) -> Result<()> {
    let start = Instant::now();
    let plan = binder.fill(logical.clone(), params, types)?;
    let physical =
        binder.engine.for_one_run(&binder.state, binder.engine.plan(&binder.state, &plan).await?)?;
    explained.planning_ms = start.elapsed().as_secs_f64() * 1000.0;
    explained.show((physical.clone(), binder.state.clone()), false).await?;
    if explained.analyzed {
        // Operators describe what they have seen, so those that are shown must not run.
        let physical = match explained.hides_counts {
            true => {
                binder.engine.for_one_run(&binder.state, binder.engine.plan(&binder.state, &plan).await?)?
            }
            false => physical,
        };
        let start = Instant::now();
        let stream = binder.engine.run(&binder.state, physical)?;
        let rows = stream.try_fold(0, |rows, batch| std::future::ready(Ok(rows + batch.num_rows())));
        explained.rows = rows.await.map_err(from_datafusion)?;
        explained.execution_ms = start.elapsed().as_secs_f64() * 1000.0;
    }
    Ok(())
}

/// Runs the checks and triggers of a statement that has written, and shows the plan that has found its rows.
async fn end_write(
    ctx: &mut StatementContext<'_>,
    outcome: Result<Outcome>,
    start: Instant,
    explained: &mut Explained,
) -> Result<()> {
    let finder = ctx.explained.take().and_then(|it| it.into_inner());
    let rows = rows_written(&outcome?);
    Box::pin(crate::dml::settle(ctx)).await?;
    explained.execution_ms = start.elapsed().as_secs_f64() * 1000.0;
    explained.show_run(rows, finder).await
}

/// The count in the command tag of a write.
fn rows_written(outcome: &Outcome) -> usize {
    let (Outcome::Done(tag) | Outcome::Rows { tag: Tag::Fixed(tag), .. }) = outcome else { return 0 };
    tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or_default()
}

/// A plan, and the state that keeps its statement alive.
type PlanWithState = (Arc<dyn ExecutionPlan>, Arc<SessionState>);

/// The node, or the one below it if it only gives others a turn or cuts batches.
fn shown(node: &Arc<dyn ExecutionPlan>) -> &Arc<dyn ExecutionPlan> {
    match node.downcast_ref::<CooperativeExec>() {
        Some(turns) => shown(turns.input()),
        None if node.name() == quiver_exec::SMALL_BATCHES => shown(node.children()[0]),
        None => node,
    }
}

fn describe(node: &Arc<dyn ExecutionPlan>, verbose: bool) -> String {
    struct One<'a>(&'a dyn ExecutionPlan);
    impl std::fmt::Display for One<'_> {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            self.0.fmt_as(DisplayFormatType::Default, f)
        }
    }
    let text = describe_windows(node).unwrap_or_else(|| One(node.as_ref()).to_string());
    if verbose { text } else { without_long_lists(&text) }
}

/// A node's line of the verbose text format.
fn describe_verbosely(node: &Arc<dyn ExecutionPlan>, how: &Explained) -> String {
    let mut text = describe(node, true);
    if let Some(metrics) = node.metrics().filter(|_| how.shows_counts()) {
        if let Some(rows) = how.estimates.of(node) {
            text.push_str(&format!("  (expected rows={rows})"));
        }
        let metrics = metrics.aggregate_by_name().sorted_for_display().timestamps_removed();
        text.push_str(&format!("  (actual {metrics})"));
    }
    text
}

/// Describes a node that computes window functions. DataFusion's own text has their fields and frames in `Debug` form.
fn describe_windows(node: &Arc<dyn ExecutionPlan>) -> Option<String> {
    let windows = match node.downcast_ref::<WindowAggExec>() {
        Some(node) => node.window_expr(),
        None => node.downcast_ref::<BoundedWindowAggExec>()?.window_expr(),
    };
    let windows: Vec<String> =
        windows.iter().map(|it| format!("{}, frame: {}", it.name(), it.get_window_frame())).collect();
    Some(format!("{}: wdw=[{}]", node.name(), windows.join(", ")))
}

/// Returns a node's line in the plain text format, and extra lines with the counters of a scan or a search.
fn describe_briefly(node: &Arc<dyn ExecutionPlan>, how: &Explained, width: usize) -> (String, Vec<String>) {
    let metrics = node.metrics().filter(|_| how.shows_counts()).unwrap_or_default().aggregate_by_name();
    let rows = [("expected", how.estimates.of(node)), ("rows", metrics.output_rows())];
    let rows: Vec<String> =
        rows.iter().filter_map(|(name, rows)| Some(format!("{name}={}", (*rows)?))).collect();
    let rows = if rows.is_empty() { String::new() } else { format!("  ({})", rows.join(" ")) };
    let mut text = describe(node, true);
    if let Some(at) = text.find(", run=[").filter(|_| how.inner_of(node).is_some()) {
        text.truncate(at);
    }
    // What a search or a repeated attempt reports stands below the line, where it is never cut.
    let repeats = || text.find(", segments_asked_again=").filter(|_| node.name() == "SpreadExec");
    let (text, searched) = match text.rfind(", searched=[").or_else(repeats) {
        Some(at) => (&text[..at], &text[at + 2..]),
        None if node.name() == "SpreadExec" => {
            text.split_at(text.find(", query node ").unwrap_or(text.len()))
        }
        None => (text.as_str(), ""),
    };
    let mut searched = searched.split(", query node ");
    let strategies = searched.next().filter(|part| !part.is_empty()).map(str::to_owned);
    let line = brief(node.as_ref(), text, width.saturating_sub(rows.len())) + &rows;
    let reads_table = matches!(
        node.name(),
        "CollectionScanExec" | "VectorTopKExec" | "Bm25TopKExec" | "RankFusionExec" | "IndexJoinExec"
    );
    let metrics = metrics.sorted_for_display();
    let is_told = |value: &&MetricValue| {
        let is_own = matches!(
            value,
            MetricValue::Count { .. } | MetricValue::Time { .. } | MetricValue::ElapsedCompute(_)
        );
        let is_spill = matches!(value, MetricValue::SpillCount(_) | MetricValue::SpilledBytes(_));
        (reads_table && is_own || is_spill) && value.as_usize() > 0
    };
    let counts = metrics.iter().map(|metric| metric.value()).filter(is_told);
    let counts = counts.map(|value| format!("{}={value}", value.name()));
    let mut below = wrapped(strategies.into_iter().chain(counts), width.saturating_sub(2));
    below.extend(searched.map(|node| format!("query node {node}")));
    (line, below)
}

impl Explained {
    /// Asks the next write for its plan, and returns the time at which it begins.
    fn begin_write(&self, ctx: &mut StatementContext<'_>) -> Instant {
        // Operators describe what they have seen, so a plan over hidden rows is shown as it was before it ran.
        ctx.explained = (!self.hides_counts).then(Default::default);
        Instant::now()
    }

    /// Makes a plan the one to show, together with the plans that its operators run for each row.
    async fn show(&mut self, (plan, state): PlanWithState, has_run: bool) -> Result<()> {
        (self.nodes, self.inner) = (Some(plan.clone()), Vec::new());
        let mut left = vec![plan];
        while let Some(node) = left.pop() {
            left.extend(node.children().into_iter().cloned());
            if let Some(inner) = Box::pin(plan_for_each_row(&node, &state)).await.map_err(from_datafusion)? {
                left.push(inner.clone());
                self.inner.push([node, inner]);
            }
        }
        if !self.hides_estimates {
            for plan in self.nodes.iter().chain(self.inner.iter().map(|[_, inner]| inner)) {
                self.estimates.add(plan, !has_run);
            }
        }
        self._state = Some(state);
        Ok(())
    }

    /// Shows the result of an execution in place of the estimates.
    async fn show_run(&mut self, rows: usize, plan: Option<PlanWithState>) -> Result<()> {
        (self.rows, self.analyzed) = (rows, true);
        match plan {
            Some(plan) => self.show(plan, true).await,
            None => Ok(()),
        }
    }

    fn shows_counts(&self) -> bool {
        self.analyzed && !self.hides_counts
    }

    /// Writes the lines of the plan and of the plans of its parts.
    fn plan_lines(&self, depth: usize, lines: &mut Vec<String>) {
        if let Some(head) = &self.head {
            let rows = if self.shows_counts() { format!("  (rows={})", self.rows) } else { String::new() };
            lines.push(format!("{}{head}{rows}", self.indent(depth)));
        }
        if let Some(node) = &self.nodes {
            self.walk(node, depth + usize::from(self.head.is_some()), lines);
        }
        for (name, part) in &self.parts {
            lines.push(format!("  CTE {name}"));
            part.plan_lines(2, lines);
        }
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        self.plan_lines(0, &mut lines);
        for it in [self].into_iter().chain(self.parts.iter().map(|(_, part)| part)) {
            lines.extend(
                it.nodes.iter().chain(it.inner.iter().map(|[_, inner]| inner)).flat_map(unused_indexes),
            );
        }
        if self.analyzed && self.hides_counts {
            lines.push(format!("Rows: {}", self.rows));
        }
        if self.analyzed {
            lines.push(format!("Planning Time: {:.3} ms", self.planning_ms));
            lines.push(format!("Execution Time: {:.3} ms", self.execution_ms));
            if let Some((node, leads)) = self.answered_by {
                lines.push(format!("Node: {node} ({})", if leads { "leader" } else { "follower" }));
            }
        }
        lines
    }

    fn indent(&self, depth: usize) -> String {
        match depth {
            0 => String::new(),
            depth => format!("{}->  ", " ".repeat(if self.verbose { 6 * depth - 4 } else { 2 * depth })),
        }
    }

    fn walk(&self, node: &Arc<dyn ExecutionPlan>, depth: usize, lines: &mut Vec<String>) {
        let node = shown(node);
        let only_moves_rows =
            node.is::<RepartitionExec>() || node.is::<CoalescePartitionsExec>() && node.fetch().is_none();
        if only_moves_rows && !self.verbose {
            return self.walk(node.children()[0], depth, lines);
        }
        let indent = self.indent(depth);
        let (line, counts) = match self.verbose {
            true => (describe_verbosely(node, self), Vec::new()),
            false => describe_briefly(node, self, WIDTH.saturating_sub(indent.len()).max(WIDTH / 2)),
        };
        lines.push(format!("{indent}{line}"));
        lines.extend(counts.iter().map(|counts| format!("{}  {counts}", " ".repeat(indent.len()))));
        for child in node.children().into_iter().chain(self.inner_of(node)) {
            self.walk(child, depth + 1, lines);
        }
    }

    /// The plan that a node runs for each row.
    fn inner_of(&self, node: &Arc<dyn ExecutionPlan>) -> Option<&Arc<dyn ExecutionPlan>> {
        self.inner.iter().find(|[outer, _]| Arc::ptr_eq(outer, node)).map(|[_, inner]| inner)
    }

    fn json_plan(&self) -> Value {
        let mut plan = match &self.nodes {
            Some(node) => self.node(node),
            None => json!({ "Node Type": "Result" }),
        };
        if let Some(head) = &self.head {
            plan = json!({ "Node Type": head, "Plans": [plan] });
        }
        for (name, part) in &self.parts {
            let mut part = part.json_plan();
            part["Subplan Name"] = json!(format!("CTE {name}"));
            match &mut plan["Plans"] {
                Value::Array(children) => children.push(part),
                none => *none = json!([part]),
            }
        }
        if self.analyzed {
            plan["Actual Rows"] = json!(self.rows);
        }
        plan
    }

    fn json(&self) -> Value {
        let mut document = json!({ "Plan": self.json_plan() });
        if self.analyzed {
            document["Planning Time"] = json!(self.planning_ms);
            document["Execution Time"] = json!(self.execution_ms);
            if let Some((node, leads)) = self.answered_by {
                document["Node"] = json!({ "Number": node, "Leads": leads });
            }
        }
        json!([document])
    }

    fn node(&self, node: &Arc<dyn ExecutionPlan>) -> Value {
        let node = shown(node);
        let mut value = json!({ "Node Type": node.name(), "Detail": describe(node, self.verbose) });
        if let Some(rows) = self.estimates.of(node) {
            value["Plan Rows"] = json!(rows);
        }
        if self.shows_counts()
            && let Some(metrics) = node.metrics()
        {
            for metric in metrics.aggregate_by_name().iter() {
                value[metric.value().name()] = json!(metric.value().as_usize());
            }
        }
        let mut children: Vec<Value> = node.children().into_iter().map(|child| self.node(child)).collect();
        match relation_read(node) {
            Some((_, Some(partitions))) => {
                children.extend(
                    partitions.iter().map(|name| json!({ "Node Type": "Partition", "Relation Name": name })),
                );
            }
            Some((name, None)) => value["Relation Name"] = json!(name),
            None => {}
        }
        if !children.is_empty() {
            value["Plans"] = Value::Array(children);
        }
        value
    }
}
