//! Remembers the results of STABLE and IMMUTABLE functions during one statement. A policy such as `USING (is_member(org_id))`
//! then runs its function once for each organisation, and not once for each row.

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::{interleave, take};
use arrow::row::{RowConverter, SortField};
use hashbrown::{HashMap, HashSet};
use quiver_base::{Result, array_bytes};

/// The results of one function are dropped when they exceed this size.
const BYTES_MAX: usize = 2 << 20;
/// The memory of an entry, apart from its arguments and its result.
const ENTRY_BYTES: usize = 64;
/// Longer arguments hardly ever repeat.
const ARGUMENT_BYTES_MAX: usize = 512;

/// The results of one function.
#[derive(Default)]
pub(super) struct KnownResults {
    /// The result for each known list of arguments: a position in `results`, and one in that array.
    places: HashMap<Box<[u8]>, (usize, usize)>,
    results: Vec<ArrayRef>,
    bytes: usize,
    /// The calls that these results have saved.
    hits: usize,
}

impl KnownResults {
    /// Whether the arguments have been too diverse to go on.
    pub(super) fn is_futile(&self) -> bool {
        self.bytes > BYTES_MAX && self.hits < self.places.len() / 4
    }

    /// The results for `rows` lists of arguments. `call` computes those that are not known. An argument with a single value
    /// serves all rows.
    pub(super) fn get(
        &mut self,
        args: &[ArrayRef],
        rows: usize,
        call: impl FnOnce(&[ArrayRef], usize) -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        let Some(keys) = encoded(args, rows) else { return call(args, rows) };
        if self.bytes > BYTES_MAX {
            *self = KnownResults::default();
        }
        let mut seen = HashSet::new();
        let is_new = |at: &u32| {
            let key = keys.row(*at as usize).data();
            !self.places.contains_key(key) && seen.insert(key)
        };
        let missing: UInt32Array = (0..rows as u32).filter(is_new).collect();
        self.hits += rows - missing.len();
        if !missing.is_empty() {
            let picked =
                |arg: &ArrayRef| if arg.len() == 1 { Ok(arg.clone()) } else { take(arg, &missing, None) };
            let results = call(&args.iter().map(picked).collect::<Result<Vec<_>, _>>()?, missing.len())?;
            for (at, row) in missing.values().iter().enumerate() {
                let key = keys.row(*row as usize).data();
                self.places.insert(key.into(), (self.results.len(), at));
                self.bytes += key.len() + ENTRY_BYTES;
            }
            self.bytes += results.get_array_memory_size();
            self.results.push(results.clone());
            if missing.len() == rows {
                return Ok(results);
            }
        }
        let places: Vec<_> = keys.iter().map(|key| self.places[key.data()]).collect();
        if let [(result, at)] = places[..] {
            return Ok(self.results[result].slice(at, 1));
        }
        Ok(interleave(&self.results.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>(), &places)?)
    }
}

/// The arguments of each row as bytes. Returns `None` if there are none, or if they are long.
fn encoded(args: &[ArrayRef], rows: usize) -> Option<arrow::row::Rows> {
    if args.is_empty()
        || args.iter().map(|arg| array_bytes(arg) / arg.len().max(1)).sum::<usize>() > ARGUMENT_BYTES_MAX
    {
        return None;
    }
    let column = |arg: &ArrayRef| match arg.len() == rows {
        true => Some(arg.clone()),
        false => take(arg, &UInt32Array::from_value(0, rows), None).ok(),
    };
    let converter =
        RowConverter::new(args.iter().map(|arg| SortField::new(arg.data_type().clone())).collect()).ok()?;
    converter.convert_columns(&args.iter().map(column).collect::<Option<Vec<_>>>()?).ok()
}
