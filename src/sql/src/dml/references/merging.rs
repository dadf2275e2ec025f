//! Merges the events that the pieces of a large write have left for one foreign key. Each event costs a scan of the referring table
//! unless that has an index.

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use quiver_analyzer::constraints::{Change, Event};
use quiver_base::{MemoryBudget, Result};
use std::collections::VecDeque;
use std::mem::discriminant;
use std::sync::Arc;

/// The keys of a merged event take up to this share of the memory limit while they are looked up.
const MEMORY_SHARE: usize = 16;
/// The bytes that a key needs then, besides its value.
const KEY_BYTES: usize = 96;

/// The columns of keys that have gone or moved, the old ones first. Rows that are written singly keep their own events, because their
/// triggers can observe the order.
fn mergeable(change: &Change) -> Option<Vec<&ArrayRef>> {
    let columns: Vec<&ArrayRef> = match change {
        Change::Gone(keys) => keys.iter().collect(),
        Change::Moved { from, to } => from.iter().chain(to).collect(),
        _ => return None,
    };
    (columns.first()?.len() > 1).then_some(columns)
}

/// Removes the first event, together with the later ones of its foreign key up to the first that is of another kind.
pub(super) fn next_merged(events: &mut VecDeque<Event>, memory: &Arc<MemoryBudget>) -> Result<Option<Event>> {
    let Some(first) = events.pop_front() else { return Ok(None) };
    let cost = |change: &Change| Some(mergeable(change)?[0].len() * KEY_BYTES + 2 * change.bytes());
    let mut room =
        cost(&first.change).and_then(|bytes| (memory.least_limit_bytes() / MEMORY_SHARE).checked_sub(bytes));
    let (mut later, mut at) = (Vec::new(), 0);
    while let Some((left, next)) = room.zip(events.get(at)) {
        if next.referrer != first.referrer {
            at += 1;
            continue;
        }
        let is_alike = discriminant(&next.change) == discriminant(&first.change);
        room = cost(&next.change).filter(|_| is_alike).and_then(|bytes| left.checked_sub(bytes));
        later.extend(room.and_then(|_| events.remove(at)));
    }
    if later.is_empty() {
        return Ok(Some(first));
    }
    let parts: Vec<_> =
        std::iter::once(&first).chain(&later).filter_map(|it| mergeable(&it.change)).collect();
    let column = |at: usize| Ok(concat(&parts.iter().map(|part| part[at].as_ref()).collect::<Vec<_>>())?);
    let mut columns = (0..parts[0].len()).map(column).collect::<Result<Vec<_>>>()?;
    let change = match &first.change {
        Change::Moved { from, .. } => Change::Moved { to: columns.split_off(from.len()), from: columns },
        _ => Change::Gone(columns),
    };
    let _memory = Arc::new(memory.reserve_unchecked(change.bytes()));
    Ok(Some(Event { referrer: first.referrer, change, _memory }))
}
