//! Selects the leaf partitions in which a filter can find rows. It uses the same constraints as indexes do.

use super::column_in;
use crate::context::Statement;
use crate::scan::filter::Predicate;
use quiver_base::Result;
use quiver_catalog::{Database, KeyColumn, KeyValues, PartitionDirectory, PartitionStrategy, Table};
use quiver_cluster::ReadView;
use quiver_storage::{Allowed, Constraint, OrderKey, RowFilter};
use std::cmp::Reverse;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// EXPLAIN names at most this many partitions.
const NAMES_SHOWN_MAX: usize = 8;

/// A leaf partition that has to be read.
#[derive(Debug)]
pub(crate) struct Selected {
    pub(crate) table: Arc<Table>,
    /// Whether the partition's bounds imply the whole filter.
    pub(crate) is_covered: bool,
    /// The positions of selected leaves whose rows all sort strictly before the rows of this one. It is empty without a sort.
    pub(crate) preceding: Range<usize>,
}

/// The leaf partitions of `root` that can hold a row which passes a [resolved](Predicate::resolved) predicate and meets the constraints of an
/// `outer` row, in the order of their bounds.
pub(crate) fn prune(
    statement: &dyn Statement,
    root: &Table,
    predicate: Option<&Arc<Predicate>>,
    outer: &[Constraint],
) -> Result<Vec<Selected>> {
    prune_for_sort(statement, root, predicate, outer, &[])
}

/// As [`prune`], but ranges of the leading keys of `sort` are in the order of that sort.
pub(super) fn prune_for_sort(
    statement: &dyn Statement,
    root: &Table,
    predicate: Option<&Arc<Predicate>>,
    outer: &[Constraint],
    sort: &[OrderKey],
) -> Result<Vec<Selected>> {
    let Some(view) = statement.view() else { return Ok(Vec::new()) };
    let filter = predicate.and_then(|predicate| predicate.known());
    let all: Vec<&Constraint> = filter.iter().flat_map(|it| it.constraints()).chain(outer).collect();
    let unproven = filter.filter(|it| it.is_exact()).map(|it| it.constraints().iter().collect());
    let mut pruner = Pruner {
        view,
        database: view.database_with_partitions(root)?,
        root,
        predicate,
        filter,
        sort,
        selected: Vec::new(),
    };
    pruner.visit(root, &all, unproven.as_ref(), 0..0);
    Ok(pruner.selected)
}

struct Pruner<'a> {
    view: &'a ReadView,
    database: &'a Database,
    root: &'a Table,
    predicate: Option<&'a Arc<Predicate>>,
    filter: Option<&'a dyn RowFilter>,
    sort: &'a [OrderKey],
    selected: Vec<Selected>,
}

/// The constraint in the terms of partition bounds, or `None` if they say nothing about it.
fn key_values(allowed: &Allowed) -> Option<KeyValues<'_>> {
    Some(match allowed {
        Allowed::Values(values) => KeyValues::Listed(values),
        Allowed::Between(low, high) => KeyValues::Between(low, high),
        Allowed::Null => KeyValues::Null,
        Allowed::NullOr(other) => KeyValues::NullOr(Box::new(key_values(other)?)),
        _ => return None,
    })
}

impl Pruner<'_> {
    /// `unproven` has the constraints that the bounds above `level` do not imply, if the constraints cover the whole filter.
    /// `above` has the leaves that precede all rows of `level`.
    fn visit(
        &mut self,
        level: &Table,
        all: &[&Constraint],
        unproven: Option<&Vec<&Constraint>>,
        above: Range<usize>,
    ) {
        let Some(directory) = self.database.partition_directory(level.id) else { return };
        let root = self.root;
        let first_key = level.partition_keys().first().and_then(|key| root.counterpart(level, key.column));
        let mut numbers = self.numbers(level, directory, all);
        let descending = self.sorts_descending(level);
        // The default partition has rows from anywhere in the order, so it stays last and no range of its level precedes it.
        let ranges = directory.members().len() - usize::from(directory.default_partition().is_some());
        if descending == Some(true) {
            numbers.sort_unstable_by_key(|number| (*number >= ranges, Reverse(*number)));
        }
        // Only a contiguous run of leaves is recorded. After a gap, the run of the outer level is kept, which skips more.
        let start = if above.is_empty() {
            Some(self.selected.len())
        } else {
            (above.end == self.selected.len()).then_some(above.start)
        };
        for number in numbers {
            let preceding = match start {
                Some(start) if descending.is_some() && number < ranges => start..self.selected.len(),
                _ => above.clone(),
            };
            let is_implied = |it: &Constraint| {
                first_key.is_some_and(|key| key.id == it.column)
                    && key_values(&it.allowed).is_some_and(|values| directory.implies(number, &values))
            };
            let left: Option<Vec<&Constraint>> =
                unproven.map(|unproven| unproven.iter().copied().filter(|it| !is_implied(it)).collect());
            let table = &directory.members()[number];
            if table.is_partitioned() {
                self.visit(table, all, left.as_ref(), preceding);
            } else {
                let is_covered = left.is_some_and(|left| left.is_empty());
                self.selected.push(Selected { table: table.clone(), is_covered, preceding });
            }
        }
    }

    /// The direction of the sort if it begins with all keys of a level of range partitions, each in the same direction.
    fn sorts_descending(&self, level: &Table) -> Option<bool> {
        let partitioning =
            level.partitioning.as_ref().filter(|it| it.strategy == PartitionStrategy::Range)?;
        let leading = self.sort.get(..partitioning.keys.len())?;
        let descending = leading.first()?.descending;
        let is_key = |(sorted, key): (&OrderKey, &KeyColumn)| {
            sorted.descending == descending
                && self.root.counterpart(level, key.column).is_some_and(|own| own.id == sorted.column)
        };
        leading.iter().zip(&partitioning.keys).all(is_key).then_some(descending)
    }

    /// The direct partitions of one level that the constraints allow.
    fn numbers(&self, level: &Table, directory: &PartitionDirectory, all: &[&Constraint]) -> Vec<usize> {
        let keys = level.partition_keys();
        let computed: Vec<_> =
            keys.iter().enumerate().map(|(at, key)| self.on_expression(level, directory, at, key)).collect();
        let with_alternative = |alternative: &[Constraint]| {
            let mut by_key: Vec<Vec<KeyValues<'_>>> = Vec::with_capacity(keys.len());
            for (key, computed) in keys.iter().zip(&computed) {
                let column = self.root.counterpart(level, key.column).map(|column| column.id);
                let stored = all.iter().copied().chain(alternative).filter(|it| Some(it.column) == column);
                by_key.push(stored.chain(computed).filter_map(|it| key_values(&it.allowed)).collect());
            }
            directory.prune(&by_key)
        };
        let alternatives = self.filter.map_or(&[][..], RowFilter::alternatives);
        let reads_key = |it: &Constraint| {
            keys.iter()
                .any(|key| self.root.counterpart(level, key.column).is_some_and(|own| own.id == it.column))
        };
        if !alternatives.iter().flatten().any(reads_key) {
            return with_alternative(&[]);
        }
        let mut numbers: Vec<usize> = alternatives.iter().flat_map(|side| with_alternative(side)).collect();
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }

    /// The filter's constraints on a partition key that is an expression.
    fn on_expression(
        &self,
        level: &Table,
        directory: &PartitionDirectory,
        at: usize,
        key: &KeyColumn,
    ) -> Vec<Constraint> {
        let find = || {
            let predicate = self.predicate.filter(|_| key.expression.is_some())?;
            let value = self.view.partition_expressions(level, directory).get(at)?.as_ref()?;
            let predicate = predicate.renumbered(|id| column_in(level, self.root, id)).ok()?;
            Some(predicate.known()?.constraints_on(value.as_ref(), key.column).all)
        };
        find().unwrap_or_default()
    }
}

/// The partitions of a scan or a search as EXPLAIN shows them: `, partitions=2 of 12, selected=[a, b]`.
pub(crate) struct PrunedNames {
    /// `None` if the filter waits for a value that only the execution has.
    pub(crate) selected: Option<Vec<Selected>>,
    all: usize,
}

impl PrunedNames {
    /// `None` unless the table is partitioned.
    pub(crate) fn of(
        statement: &dyn Statement,
        table: &Arc<Table>,
        predicate: Option<&Arc<Predicate>>,
    ) -> Option<PrunedNames> {
        let all = statement.view().filter(|_| table.is_partitioned())?.database().leaves(table).len();
        let resolved = predicate.map(|it| it.resolved(statement)).transpose().ok();
        Some(PrunedNames {
            selected: resolved.and_then(|it| prune(statement, table, it.as_ref(), &[]).ok()),
            all,
        })
    }
}

impl fmt::Display for PrunedNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(selected) = &self.selected else {
            return write!(f, ", partitions={} before pruning at execution", self.all);
        };
        write!(f, ", partitions={} of {}", selected.len(), self.all)?;
        if (1..=NAMES_SHOWN_MAX).contains(&selected.len()) {
            write!(
                f,
                ", selected=[{}]",
                selected.iter().map(|it| it.table.name.as_str()).collect::<Vec<_>>().join(", ")
            )?;
        }
        Ok(())
    }
}
