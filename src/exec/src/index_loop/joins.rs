//! Joins within the rows of each outer row. One side drives the join. Its rows find their partners by an index of the other side's
//! table, or in a hash table of the other side's rows.

use super::rows::{Node, Operator, Outer, Rows, Run, encoded_within, or_nulls, picked};
use super::scope::{Computed, Scope};
use super::{columns, groups, scans};
use crate::expressions::columns::{outputs_of, shifted, substitute};
use crate::joins::Join;
use crate::joins::index_join::{IndexJoinExec, table_below};
use crate::plan_nodes::{Expression, Plan, Role, is_transparent, role};
use crate::scan::CollectionScanExec;
use crate::scan::parameterized::uncast;
use crate::workarounds::one_group_aggregates::over_raw_rows;
use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{FieldRef, SchemaRef};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{JoinSide, JoinType};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::projection::ProjectionExec;
use hashbrown::HashMap;
use std::sync::Arc;

/// Reading a table of up to this many rows for each slice costs less than searching its index for each row.
const SMALL_TABLE_ROWS: u64 = 1_024;

/// A join whose left side drives it.
#[derive(Debug)]
struct Joined {
    driver: Node,
    keys: Computed,
    partners: Partners,
    kind: JoinType,
    filter: Option<(Computed, JoinFilter)>,
    columns: Vec<ColumnIndex>,
    schema: SchemaRef,
}

#[derive(Debug)]
enum Partners {
    /// A scan, perhaps below groups, whose outer rows are the driving rows, with their keys behind their own outer values.
    Indexed(Node),
    Hashed {
        side: Node,
        keys: Computed,
        matches_nulls: bool,
    },
}

pub(super) fn join(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    let by_index = plan.downcast_ref::<IndexJoinExec>();
    let join = Join::of(by_index.map_or(plan, |it| &it.join)).filter(|join| !join.is_null_aware)?;
    let mut sides = [scope.translate(&join.left), scope.translate(&join.right)];
    let oriented = [join.clone(), join.swapped()];
    let may_drive = |side: usize| {
        use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi};
        sides[side].is_some() && matches!(oriented[side].kind, Inner | Left | LeftSemi | LeftAnti | LeftMark)
    };
    let is_cheap = |side: usize| match &sides[side] {
        Some(Node::Fixed(plan)) => !has_node(plan, is_large_scan),
        other => other.is_some(),
    };
    let probed = |side: usize| {
        let is_better = by_index.is_some() && side == 0 || !is_cheap(1 - side);
        (may_drive(side) && is_better).then(|| Some((side, indexed(&oriented[side], scope)?)))?
    };
    // The operators above may rely on the order of the right side, which a hash join keeps.
    let keeps_right =
        matches!(sides[1], Some(Node::Correlated(_))) || has_node(&join.right, |it| role(it) == Role::Sorts);
    let (driver, partners) = match probed(0).or_else(|| probed(1)) {
        Some((driver, scan)) => (driver, Partners::Indexed(scan)),
        None => {
            let driver =
                if keeps_right { [1, 0] } else { [0, 1] }.into_iter().find(|side| may_drive(*side))?;
            let Join { right, on, matches_nulls, .. } = &oriented[driver];
            let keys = Computed::of(on.iter().map(|(_, key)| key), &right.schema(), scope)?;
            (
                driver,
                Partners::Hashed { side: sides[1 - driver].take()?, keys, matches_nulls: *matches_nulls },
            )
        }
    };
    let mut columns = join.columns();
    columns.iter_mut().filter(|_| driver == 1).for_each(|column| column.side = column.side.negate());
    let Join { left, kind, on, filter, .. } = &oriented[driver];
    let filter = match filter {
        Some(filter) => Some((Computed::of([filter.expression()], filter.schema(), scope)?, filter.clone())),
        None => None,
    };
    let keys = Computed::of(on.iter().map(|(key, _)| key), &left.schema(), scope)?;
    let (driver, schema) = (sides[driver].take()?, plan.schema());
    Some(Node::of(Joined { driver, keys, partners, kind: *kind, filter, columns, schema }))
}

fn has_node(plan: &Plan, test: fn(&Plan) -> bool) -> bool {
    plan.exists(|node| Ok(test(node))).unwrap_or(true)
}

fn is_large_scan(node: &Plan) -> bool {
    let scan = node.downcast_ref::<CollectionScanExec>().filter(|scan| scan.lookup.is_none());
    scan.is_some_and(|scan| scan.table_rows().is_none_or(|rows| rows > SMALL_TABLE_ROWS))
}

/// The right side for the keys of the left one, if it reads a table with an index for them.
fn indexed(join: &Join, scope: &Scope<'_>) -> Option<Node> {
    let key = |(of_left, of_right): &(Expression, Expression)| {
        Some((of_right.clone(), of_left.return_field(&join.left.schema()).ok()?))
    };
    let keys = join.on.iter().map(key).collect::<Option<Vec<_>>>()?;
    if join.matches_nulls || keys.is_empty() { None } else { with_keys(&join.right, &keys, scope) }
}

/// The rows of a plan whose keys equal the values behind those of `scope`. The keys pass through projections, filters and groups.
fn with_keys(plan: &Plan, keys: &[(Expression, FieldRef)], scope: &Scope<'_>) -> Option<Node> {
    let below = |over_input: &dyn Fn(&Expression) -> Option<Expression>| {
        keys.iter().map(|(key, field)| Some((over_input(key)?, field.clone()))).collect::<Option<Vec<_>>>()
    };
    if plan.fetch().is_some() {
        None
    } else if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let keys = below(&|key| substitute(key.clone(), &scan.outputs_over_table()).ok())?;
        table_below(plan).and_then(|_| scans::with_keys(scan, &keys, scope))
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let keys = below(&|key| substitute(key.clone(), &outputs_of(projection)).ok())?;
        columns::projection(projection, with_keys(projection.input(), &keys, scope)?, scope)
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let place = |at: usize| filter.projection().as_ref().map_or(at, |kept| kept[at]);
        let keys = below(&|key| shifted(key, place).ok())?;
        columns::filter(filter, with_keys(filter.input(), &keys, scope)?, scope)
    } else if let Some(last) = plan.downcast_ref::<AggregateExec>() {
        let first = over_raw_rows(last).filter(|it| it.group_expr().is_single())?;
        let groups = first.group_expr().expr();
        // Another expression might tell apart the rows of one group.
        let is_group = |key: &Expression| {
            uncast(key, &plan.schema()).downcast_ref::<Column>().is_some_and(|it| it.index() < groups.len())
        };
        let keys = below(&|key| is_group(key).then(|| substitute(key.clone(), groups).ok())?)?;
        groups::aggregate(first, with_keys(first.input(), &keys, scope)?, plan.schema(), scope)
    } else {
        is_transparent(plan).then(|| with_keys(plan.children()[0], keys, scope))?
    }
}

/// The rows of both sides, and the positions of the pairs with equal keys, in the order of the driving rows.
struct Pairs {
    driving: Rows,
    partners: Vec<ArrayRef>,
    left: Vec<u32>,
    right: Vec<u32>,
}

impl Operator for Joined {
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        let mut pairs = self.pairs(outer, run)?;
        if let Some((condition, filter)) = &self.filter {
            let column = |column: &ColumnIndex| match column.side {
                JoinSide::Left => {
                    run.taken(&pairs.driving.batch.columns()[column.index..=column.index], &pairs.left)
                }
                _ => run.taken(&pairs.partners[column.index..=column.index], &pairs.right),
            };
            let columns = filter.column_indices().iter().map(column).collect::<Result<Vec<_>>>()?.concat();
            let both = Rows::new(picked(&pairs.driving.of, &pairs.left), filter.schema().clone(), columns)?;
            let passing = condition.passing(&both, outer, run)?;
            (pairs.left, pairs.right) = (picked(&pairs.left, &passing), picked(&pairs.right, &passing));
        }
        self.result(&pairs, run)
    }
}

impl Joined {
    fn pairs(&self, outer: &Outer, run: &Run<'_>) -> Result<Pairs> {
        let driving = self.driver.rows(outer, run)?;
        let keys = self.keys.values(&driving, outer, run)?;
        let (side, their_keys, matches_nulls) = match &self.partners {
            Partners::Hashed { side, keys, matches_nulls } => (side, keys, *matches_nulls),
            Partners::Indexed(scan) => {
                let columns = [run.taken(&outer.columns, &driving.of)?, keys].concat();
                let Rows { of, batch } = scan.rows(&Outer { columns, rows: driving.of.len() }, run)?;
                let (partners, right) = (batch.columns().to_vec(), (0..of.len() as u32).collect());
                return Ok(Pairs { driving, partners, left: of, right });
            }
        };
        // The rows of a side that reads no outer value all count as those of the first outer row, and so do the driving ones.
        let (others, of) = match side {
            Node::Fixed(plan) if !their_keys.reads_outer() => {
                let batch = run.fixed(plan)?;
                (Rows { of: vec![0; batch.num_rows()], batch }, vec![0; driving.of.len()])
            }
            _ => (side.rows(outer, run)?, driving.of.clone()),
        };
        let their_keys = their_keys.values(&others, outer, run)?;
        let nulls = their_keys.iter().filter(|_| !matches_nulls).map(Array::logical_nulls);
        let nulls = nulls.fold(None, |all, own| NullBuffer::union(all.as_ref(), own.as_ref()));
        let (keys, their_keys) = (encoded_within(&of, &keys)?, encoded_within(&others.of, &their_keys)?);
        let (mut first, mut next) = (HashMap::with_capacity(others.of.len()), vec![None; others.of.len()]);
        for at in (0..others.of.len()).rev().filter(|at| nulls.as_ref().is_none_or(|it| it.is_valid(*at))) {
            next[at] = first.insert(their_keys.row(at).data(), at as u32);
        }
        let (mut left, mut right) = (Vec::new(), Vec::new());
        for (at, key) in (0..).zip(&keys) {
            right.extend(std::iter::successors(first.get(key.data()).copied(), |at| next[*at as usize]));
            left.resize(right.len(), at);
            run.check(left.len(), 0)?;
        }
        Ok(Pairs { driving, partners: others.batch.columns().to_vec(), left, right })
    }

    /// The rows that the kind of join makes of the pairs.
    fn result(&self, Pairs { driving, partners, left, right }: &Pairs, run: &Run<'_>) -> Result<Rows> {
        let (mut kept, mut beside): (Vec<u32>, Vec<Option<u32>>) = (Vec::new(), Vec::new());
        let mut start = 0;
        for row in 0..driving.of.len() as u32 {
            let own = &right[start..start + left[start..].iter().take_while(|it| **it == row).count()];
            start += own.len();
            match (self.kind, own.first()) {
                (JoinType::Inner | JoinType::Left, Some(_)) => beside.extend(own.iter().copied().map(Some)),
                (JoinType::Inner | JoinType::LeftSemi, None) | (JoinType::LeftAnti, Some(_)) => {}
                (_, first) => beside.push(first.copied()),
            }
            kept.resize(beside.len(), row);
        }
        let beside = UInt32Array::from(beside);
        let column = |column: &ColumnIndex| match column.side {
            JoinSide::Left => {
                Ok(run.taken(&driving.batch.columns()[column.index..=column.index], &kept)?.remove(0))
            }
            JoinSide::Right => {
                run.check_copies(&partners[column.index], right)?;
                or_nulls(&partners[column.index], &beside)
            }
            JoinSide::None => {
                Ok(Arc::new(beside.iter().map(|it| Some(it.is_some())).collect::<BooleanArray>()) as _)
            }
        };
        Rows::new(
            picked(&driving.of, &kept),
            self.schema.clone(),
            self.columns.iter().map(column).collect::<Result<_>>()?,
        )
    }
}
