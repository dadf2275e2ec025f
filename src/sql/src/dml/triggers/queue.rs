//! Keeps the rows that wait for AFTER triggers compact, moves them to mapped files when they are many, and fires their triggers in order.

use super::Versions;
use super::call::{Call, as_record};
use arrow::array::{Array, ArrayRef, AsArray, NullArray, RecordBatch, new_null_array};
use arrow::compute::concat;
use quiver_analyzer::constraints::{Packed, Triggered, WrittenRows};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, batch_bytes};
use quiver_pg_catalog::dependencies::row_type;
use std::ops::Range;
use std::sync::Arc;

/// Fewer bytes of queued rows are not worth a file.
const MAPPED_BYTES_MIN: usize = 128 << 10;
/// The queue keeps this share of the memory limit in memory.
const MEMORY_SHARE: usize = 8;
/// Smaller entries are packed once they are this many or this large together. An entry takes kilobytes besides its rows.
const PACK_ENTRIES: usize = 1_024;
const PACK_BYTES: usize = 2 << 20;
/// That is checked after this many entries.
const PACK_CHECK_EVERY: usize = 16;

/// Adds rows at the end of the statement's queue.
pub(super) fn push(ctx: &mut StatementContext<'_>, triggered: Triggered, rows: Versions<'_>) -> Result<()> {
    push_entry(ctx, triggered, rows, None)?;
    let queue = &mut ctx.pending.triggers.rows;
    if !queue.len().is_multiple_of(PACK_CHECK_EVERY) {
        return Ok(());
    }
    let is_loose =
        |it: &&WrittenRows| it.packed.is_none() && (1..MAPPED_BYTES_MIN).contains(&it.memory.bytes());
    let loose = queue.iter().rev().take_while(is_loose);
    let (count, bytes) = loose.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.memory.bytes()));
    if count < PACK_ENTRIES && bytes < PACK_BYTES {
        return Ok(());
    }
    let loose = queue.split_off(queue.len() - count);
    pack(ctx, &loose)
}

fn push_entry(
    ctx: &mut StatementContext<'_>,
    triggered: Triggered,
    rows: Versions<'_>,
    packed: Option<Packed>,
) -> Result<()> {
    let count = rows[0].or(rows[1]).map_or(0, RecordBatch::num_rows);
    if count == 0 {
        return Ok(());
    }
    let bytes: usize = rows.into_iter().flatten().map(batch_bytes).sum();
    let queued = || ctx.pending.triggers.rows.iter().map(|it| it.memory.bytes()).sum::<usize>();
    let is_large =
        bytes >= MAPPED_BYTES_MIN && bytes + queued() > ctx.memory.spill_limit_bytes() / MEMORY_SHARE;
    // Rows for which the disk has no room may still fit in memory.
    let mapped =
        is_large.then(|| ctx.txn.map_rows(rows.into_iter().flatten().cloned().map(Ok)).ok()).flatten();
    let memory =
        ctx.memory.try_reserve("rows for AFTER triggers", if mapped.is_some() { 0 } else { bytes })?;
    let (mut copies, ty) = (mapped.iter().flatten(), row_type(&triggered.table).arrow_type());
    let [old, new] = rows.map(|rows| match rows {
        Some(rows) => as_record(&ty, Some(copies.next().unwrap_or(rows)), count),
        None => Ok(Arc::new(NullArray::new(count)) as ArrayRef),
    });
    let (versions, memory) = ([old?, new?], Arc::new(memory));
    ctx.pending.triggers.rows.push(WrittenRows { triggered, versions, packed, memory });
    Ok(())
}

/// Queues the rows of many entries as one entry for each kind of write among them.
fn pack(ctx: &mut StatementContext<'_>, entries: &[WrittenRows]) -> Result<()> {
    let mut members: Vec<Vec<&WrittenRows>> = Vec::new();
    let mut order: Vec<(u32, u32)> = Vec::new();
    for entry in entries {
        let member = members
            .iter()
            .position(|it| are_alike(&it[0].triggered, &entry.triggered))
            .unwrap_or_else(|| {
                members.push(Vec::new());
                members.len() - 1
            });
        members[member].push(entry);
        match (order.last_mut(), entry.versions[0].len() as u32) {
            (Some((last, count)), rows) if *last == member as u32 => *count += rows,
            (_, rows) => order.push((member as u32, rows)),
        }
    }
    let order: Arc<[(u32, u32)]> = order.into();
    for (member, entries) in (0..).zip(members) {
        let version = |at: usize| -> Result<Option<RecordBatch>> {
            let all = concat(&entries.iter().map(|it| it.versions[at].as_ref()).collect::<Vec<_>>())?;
            Ok(all.as_struct_opt().map(RecordBatch::from))
        };
        let (old, new, packed) = (version(0)?, version(1)?, Packed { order: order.clone(), member });
        push_entry(ctx, entries[0].triggered.clone(), [old.as_ref(), new.as_ref()], Some(packed))?;
    }
    Ok(())
}

fn are_alike(one: &Triggered, other: &Triggered) -> bool {
    Arc::ptr_eq(&one.table, &other.table)
        && one.event == other.event
        && one.triggers.iter().map(Arc::as_ptr).eq(other.triggers.iter().map(Arc::as_ptr))
}

/// Makes the waiting triggers part of the current statement, at whose end those that still wait are kept again. They see the names that
/// their table and its columns have now.
pub(in crate::dml) fn call_in_deferred(ctx: &mut StatementContext<'_>) -> Result<()> {
    let database = ctx.txn.database();
    for mut rows in ctx.pending.take_deferred_rows() {
        let Triggered { table, triggers, .. } = &mut rows.triggered;
        let current = database.tables.get(&table.id);
        if let Some(current) = current.filter(|it| !Arc::ptr_eq(it, table) && it.has_layout_of(table)) {
            let ty = row_type(current).arrow_type();
            for version in &mut rows.versions {
                if let Some(records) = version.as_struct_opt() {
                    *version = as_record(&ty, Some(&RecordBatch::from(records)), records.len())?;
                }
            }
            for trigger in triggers {
                let levels = std::iter::once(current).chain(database.ancestors(current));
                if let Some(it) = levels.flat_map(|level| &level.triggers).find(|it| it.oid == trigger.oid) {
                    *trigger = it.clone();
                }
            }
            *table = current.clone();
        }
        ctx.pending.triggers.rows.push(rows);
    }
    Ok(())
}

/// Fires the row triggers of a queue in the order in which the rows were written.
pub(super) async fn fire(ctx: &mut StatementContext<'_>, queue: &[WrittenRows]) -> Result<()> {
    let mut rest = queue;
    while let Some(first) = rest.first() {
        let Some(Packed { order, .. }) = &first.packed else {
            fire_for_rows(ctx, first, 0..first.versions[0].len(), queue).await?;
            rest = &rest[1..];
            continue;
        };
        let numbers: Vec<u32> = rest
            .iter()
            .map_while(|it| Some(it.packed.as_ref().filter(|it| Arc::ptr_eq(&it.order, order))?.member))
            .collect();
        let mut fired = vec![0; numbers.len()];
        for (member, count) in order.iter() {
            // Deferred triggers may leave only some members of a pack.
            for at in 0..numbers.len() {
                if numbers[at] == *member {
                    let rows = fired[at]..fired[at] + *count as usize;
                    fired[at] = rows.end;
                    fire_for_rows(ctx, &rest[at], rows, queue).await?;
                }
            }
        }
        rest = &rest[numbers.len()..];
    }
    Ok(())
}

async fn fire_for_rows(
    ctx: &mut StatementContext<'_>,
    WrittenRows { triggered, versions, .. }: &WrittenRows,
    rows: Range<usize>,
    queue: &[WrittenRows],
) -> Result<()> {
    let calls = triggered
        .triggers
        .iter()
        .map(|it| Call::new(ctx, triggered, it, &[], queue))
        .collect::<Result<Vec<_>>>()?;
    // All triggers fire for one row before any fires for the next.
    let size = if calls.len() > 1 { 1 } else { rows.len() };
    for first in rows.step_by(size) {
        for call in &calls {
            let rows = [0, 1].map(|at| match versions[at].data_type().is_null() {
                true => new_null_array(versions[1 - at].data_type(), size),
                false => versions[at].slice(first, size),
            });
            call.run(ctx, rows).await?;
        }
    }
    Ok(())
}
