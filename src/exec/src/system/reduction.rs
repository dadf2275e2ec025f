//! Reads the system relations of one plan, the cheapest first, so that the rows of each supply the keys for lookups in the others.

use super::keys::{KeySet, like_prefix};
use super::{Lookup, SystemRelation};
use crate::context::QueryContext;
use crate::expressions::params::ParamReader;
use crate::scan::filter::passes;
use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::compute::kernels::comparison::like;
use arrow::compute::{filter, filter_record_batch};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use parking_lot::Mutex;
use quiver_base::check_interrupts;
use quiver_types::to_datafusion;
use std::sync::{Arc, LazyLock, Weak};

/// A scan with more rows passes no keys on, because the lookups would save little.
const SOURCE_ROWS_MAX: usize = 2_000;
/// A scan with more rows does not run inline, and a cached plan does not retain its rows.
const FEW_ROWS_MAX: usize = 256;
/// A filter is assumed to pass one in this many rows, as in DataFusion.
const FILTER_RATIO: usize = 5;

/// Values that a column is compared with.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// The values in a column of another scan.
    Scan { scan: usize, column: usize },
    /// The value of a constant expression.
    Value(Arc<dyn PhysicalExpr>),
    /// The items of a constant expression that is a list.
    Items(Arc<dyn PhysicalExpr>),
    /// The items of a list of literals.
    Listed(ArrayRef),
    /// The values of the column itself that match a constant LIKE pattern.
    Matches(Arc<dyn PhysicalExpr>),
}

/// A row of a scan has no effect on the result unless `column` has a value of one of `sources`.
#[derive(Debug)]
pub(super) struct Restriction {
    /// A position among the columns of the scan.
    pub(super) column: usize,
    pub(super) sources: Vec<Source>,
}

/// One scan of a system relation.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) relation: Arc<dyn SystemRelation>,
    /// The positions of the scan's columns in the relation.
    columns: Vec<usize>,
    pub(super) schema: SchemaRef,
    pub(super) predicate: Option<Arc<dyn PhysicalExpr>>,
    pub(super) restrictions: Vec<Restriction>,
}

impl Scan {
    pub(super) fn new(relation: Arc<dyn SystemRelation>, projection: Option<Vec<usize>>) -> Result<Scan> {
        let all = relation.schema();
        let columns = projection.unwrap_or_else(|| (0..all.fields().len()).collect());
        let schema = Arc::new(all.project(&columns)?);
        Ok(Scan { relation, columns, schema, predicate: None, restrictions: Vec::new() })
    }

    /// The number of rows, out of `rows`, that are expected to pass the predicate.
    pub(super) fn passing(&self, rows: usize) -> usize {
        if self.predicate.is_some() { rows.div_ceil(FILTER_RATIO) } else { rows }
    }

    fn lookup<'a>(&self, (column, keys): &'a (usize, KeySet)) -> Lookup<'a> {
        Lookup { column: self.columns[*column], keys }
    }

    /// Reads the rows that satisfy the known restrictions and the predicate. Also returns how many rows were generated.
    fn read(&self, pending: &Pending, statement: &QueryContext) -> Result<(RecordBatch, usize)> {
        if pending.known.iter().any(|(_, keys)| keys.is_empty()) {
            return Ok((RecordBatch::new_empty(self.schema.clone()), 0));
        }
        let lookup = pending.best.map(|best| self.lookup(&pending.known[best]));
        let generate = || self.relation.read(lookup, &self.columns, &self.schema);
        let rows = match lookup {
            Some(_) => generate(),
            None => statement.generated.get_or_generate(self.relation.clone(), &self.columns, generate),
        };
        let mut rows = rows.map_err(to_datafusion)?;
        let generated = rows.num_rows();
        for (column, keys) in &pending.known {
            let found = keys.contains(rows.column(*column));
            if let Some(found) = found.filter(|found| found.true_count() < rows.num_rows()) {
                rows = filter_record_batch(&rows, &found)?;
            }
        }
        if let Some(predicate) = self.predicate.as_ref().filter(|_| rows.num_rows() > 0) {
            rows = filter_record_batch(&rows, &passes(predicate, &rows)?)?;
        }
        Ok((rows, generated))
    }
}

/// The scans of system relations in one plan.
#[derive(Debug)]
pub(super) struct Reduction {
    pub(super) scans: Vec<Scan>,
    params: Vec<ParamReader>,
    latest: Mutex<Option<Execution>>,
}

/// The progress of all scans in one execution. Their rows depend only on the statement and on the values of the parameters.
#[derive(Debug)]
struct Execution {
    statement: Weak<QueryContext>,
    params: Vec<ScalarValue>,
    scans: Vec<Progress>,
}

#[derive(Debug)]
enum Progress {
    Pending(Pending),
    /// The rows and the number of generated rows. An error is raised only if the scan's operator runs.
    Read(Result<(RecordBatch, usize)>),
    /// The scan's operator has taken the result.
    Taken,
}

/// A scan that has not been read yet.
#[derive(Debug)]
struct Pending {
    /// The column and the keys of each restriction whose sources are all known.
    known: Vec<(usize, KeySet)>,
    /// The position in `known` of the cheapest lookup, and its cost or that of a whole scan.
    best: Option<usize>,
    cost: usize,
}

impl Reduction {
    pub(super) fn new(scans: Vec<Scan>, params: Vec<ParamReader>) -> Reduction {
        Reduction { scans, params, latest: Mutex::new(None) }
    }

    /// The rows of a scan, and how many were generated.
    pub(super) fn rows(&self, scan: usize, statement: &Arc<QueryContext>) -> Result<(RecordBatch, usize)> {
        self.with_read(scan, statement, |progress| {
            if let Some(found) = few_rows(progress) {
                return Ok(found);
            }
            match std::mem::replace(progress, Progress::Taken) {
                Progress::Read(result) => result,
                _ => internal_err!("a system relation was not read"),
            }
        })?
    }

    /// The rows of a scan if they are few. Otherwise they stay here for [`Self::rows`].
    pub(super) fn few_rows(&self, scan: usize, statement: &Arc<QueryContext>) -> Result<Option<RecordBatch>> {
        self.with_read(scan, statement, |progress| few_rows(progress).map(|(rows, _)| rows))
    }

    /// Reads relations until `wanted` has been read, and then calls `then` with its result.
    fn with_read<T>(
        &self,
        wanted: usize,
        statement: &Arc<QueryContext>,
        then: impl FnOnce(&mut Progress) -> T,
    ) -> Result<T> {
        let params: Vec<_> = self.params.iter().map(ParamReader::value).collect();
        let mut latest = self.latest.lock();
        let current = latest.take().filter(|execution| {
            execution.statement.as_ptr() == Arc::as_ptr(statement)
                && execution.params == params
                && !matches!(execution.scans[wanted], Progress::Taken)
        });
        let scans = &mut latest
            .insert(current.unwrap_or_else(|| Execution {
                statement: Arc::downgrade(statement),
                params,
                scans: self.begin(),
            }))
            .scans;
        while matches!(scans[wanted], Progress::Pending(_)) {
            check_interrupts().map_err(to_datafusion)?;
            let pending = scans.iter().enumerate().filter_map(|(at, progress)| match progress {
                Progress::Pending(pending) => Some((at, pending)),
                _ => None,
            });
            let cheapest = pending.min_by_key(|(at, pending)| self.scans[*at].passing(pending.cost));
            let Some((next, pending)) = cheapest else { break };
            scans[next] = Progress::Read(self.scans[next].read(pending, statement));
            self.learn(scans, |sources| {
                sources.iter().any(|source| matches!(source, Source::Scan { scan, .. } if *scan == next))
            });
        }
        Ok(then(&mut scans[wanted]))
    }

    /// The state before any relation is read, in which only constants restrict the scans.
    fn begin(&self) -> Vec<Progress> {
        let pending =
            |scan: &Scan| Pending { known: Vec::new(), best: None, cost: scan.relation.scan_cost() };
        let mut scans: Vec<_> = self.scans.iter().map(pending).map(Progress::Pending).collect();
        self.learn(&mut scans, |_| true);
        scans
    }

    /// Adds the keys of those restrictions of pending scans that `is_new` selects and whose sources are all known.
    fn learn(&self, progress: &mut [Progress], is_new: impl Fn(&[Source]) -> bool) {
        for (at, scan) in self.scans.iter().enumerate() {
            for restriction in scan.restrictions.iter().filter(|restriction| is_new(&restriction.sources)) {
                if matches!(progress[at], Progress::Pending(_))
                    && let Some(keys) = keys_of(scan, restriction, progress)
                    && let Progress::Pending(pending) = &mut progress[at]
                {
                    let known = (restriction.column, keys);
                    let cost = if known.1.is_empty() {
                        Some(0)
                    } else {
                        scan.relation.lookup_cost(scan.lookup(&known))
                    };
                    if let Some(cost) = cost.filter(|cost| *cost < pending.cost) {
                        (pending.best, pending.cost) = (Some(pending.known.len()), cost);
                    }
                    pending.known.push(known);
                }
            }
        }
    }
}

fn few_rows(progress: &Progress) -> Option<(RecordBatch, usize)> {
    match progress {
        Progress::Read(Ok(found)) if found.0.num_rows() <= FEW_ROWS_MAX => Some(found.clone()),
        _ => None,
    }
}

/// The values of all sources of a restriction. `None` if one of them is not known yet, has too many values, or raises an error. The query
/// raises that error itself if it gets to evaluate the expression.
fn keys_of(scan: &Scan, restriction: &Restriction, progress: &[Progress]) -> Option<KeySet> {
    let mut keys = KeySet::default();
    for source in &restriction.sources {
        let values = match source {
            Source::Scan { scan, column } => match &progress[*scan] {
                Progress::Read(Ok((rows, _))) if rows.num_rows() <= SOURCE_ROWS_MAX => {
                    rows.column(*column).clone()
                }
                _ => return None,
            },
            Source::Value(value) => evaluate(value)?,
            Source::Items(list) => evaluate(list)?.as_list_opt::<i32>()?.value(0),
            Source::Listed(values) => values.clone(),
            Source::Matches(pattern) => {
                let pattern = evaluate(pattern)?;
                let pattern = pattern.as_string_opt::<i32>()?.iter().next()??;
                let prefix = Some(like_prefix(pattern)).filter(|prefix| !prefix.is_empty())?;
                let values = StringArray::from(
                    scan.relation.values_with_prefix(scan.columns[restriction.column], &prefix)?,
                );
                filter(&values, &like(&values, &StringArray::new_scalar(pattern)).ok()?).ok()?
            }
        };
        keys.add(&values)?;
    }
    Some(keys)
}

/// The value of a constant expression, as an array of one item.
fn evaluate(expr: &Arc<dyn PhysicalExpr>) -> Option<ArrayRef> {
    static ONE_ROW: LazyLock<Option<RecordBatch>> = LazyLock::new(|| {
        let one = RecordBatchOptions::new().with_row_count(Some(1));
        RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one).ok()
    });
    expr.evaluate(ONE_ROW.as_ref()?).and_then(|value| value.into_array(1)).ok()
}
