//! The values of a constant list: a set for membership tests, with the bounds and the digest that scans need.

use super::set::{Forms, Set};
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, ListArray, UInt32Array, make_comparator, new_null_array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::kernels::cmp::not_distinct;
use arrow::compute::{CastOptions, SortOptions, cast_with_options, concat, filter, is_not_null, sort, take};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::ColumnarValue;
use quiver_base::numeric::bytes::keys;
use sha2::{Digest, Sha256};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

/// The values of a list.
#[derive(Debug)]
pub(crate) struct Members {
    /// The non-NULL values.
    values: ArrayRef,
    has_null: bool,
    /// Whether the original list was empty, before any values that no row can have were removed.
    is_empty: bool,
    set: OnceLock<Arc<Set>>,
    sorted: OnceLock<Option<ArrayRef>>,
    digest: OnceLock<String>,
}

impl PartialEq for Members {
    fn eq(&self, other: &Self) -> bool {
        self.has_null == other.has_null && self.is_empty == other.is_empty && *self.values == *other.values
    }
}

impl Eq for Members {}

impl Hash for Members {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.values.len(), self.has_null, self.is_empty).hash(state);
    }
}

impl Members {
    /// The members of the only row of `list`, which must not be NULL, to be compared with values of type `ty`. Returns `None`
    /// if they are of another type or cannot form a set.
    pub(crate) fn of(list: &ListArray, ty: &DataType) -> Result<Option<Members>> {
        Self::of_array(&list.value(0), ty)
    }

    /// The members of an array, to be compared with values of type `ty`. `None` if they are of another type or cannot form a set.
    pub(super) fn of_array(values: &ArrayRef, ty: &DataType) -> Result<Option<Members>> {
        let mut values = values.clone();
        // A multidimensional array is flattened to its items.
        while !are_alike(values.data_type(), ty)
            && let Some(lists) = values.as_list_opt::<i32>()
        {
            let (first, last) = (lists.value_offsets()[0], lists.value_offsets()[lists.len()]);
            values = lists.values().slice(first as usize, (last - first) as usize);
        }
        if !are_alike(values.data_type(), ty) || !Forms::exist(ty) {
            return Ok(None);
        }
        let is_empty = values.is_empty();
        Members::of_items(values, is_empty).map(Some)
    }

    /// The members for these items, whose type must be able to form a set.
    pub(super) fn of_items(items: ArrayRef, is_empty: bool) -> Result<Members> {
        let has_null = items.null_count() > 0;
        let values = if has_null { filter(&items, &is_not_null(&items)?)? } else { items };
        let keys = values.as_binary_opt::<i64>().map(|numerics| Arc::new(keys(numerics)) as ArrayRef);
        Ok(Members::new(keys.unwrap_or(values), has_null, is_empty))
    }

    /// The values, and a NULL if the list has one.
    pub(super) fn items(&self) -> Result<ArrayRef> {
        let null = new_null_array(self.values.data_type(), self.has_null.into());
        Ok(concat(&[&self.values, &null])?)
    }

    fn new(values: ArrayRef, has_null: bool, is_empty: bool) -> Members {
        let (set, sorted, digest) = Default::default();
        Members { values, has_null, is_empty, set, sorted, digest }
    }

    /// Casts the members to the narrower type `ty`, leaving out those that it cannot hold. Returns `None` unless every value of
    /// `ty` converts to the members' type without loss.
    pub(super) fn narrowed(&self, ty: &DataType) -> Result<Option<Members>> {
        if !widens_exactly(ty, self.values.data_type()) {
            return Ok(None);
        }
        let lenient = CastOptions { safe: true, ..CastOptions::default() };
        let narrow = cast_with_options(&self.values, ty, &lenient)?;
        let back = cast_with_options(&narrow, self.values.data_type(), &lenient)?;
        let narrow = filter(&narrow, &not_distinct(&back, &self.values)?)?;
        Ok(Some(Members::new(narrow, self.has_null, self.is_empty)))
    }

    /// The number of non-NULL values.
    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    /// Whether the list has no items.
    pub(super) fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// The values, without NULLs.
    pub(crate) fn values(&self) -> &ArrayRef {
        &self.values
    }

    /// All items, if they are few and of a type in which equal values have the same representation.
    pub(super) fn short(&self, max: usize) -> Result<Option<Vec<ScalarValue>>> {
        let ty = self.values.data_type();
        let has_several_forms = ty.is_nested() || ty.is_floating() || *ty == DataType::LargeBinary;
        if self.is_empty || self.values.len() >= max || has_several_forms {
            return Ok(None);
        }
        let mut items = (0..self.values.len())
            .map(|row| ScalarValue::try_from_array(&self.values, row))
            .collect::<Result<Vec<_>>>()?;
        if self.has_null {
            items.push(ScalarValue::try_from(ty)?);
        }
        Ok((!items.is_empty()).then_some(items))
    }

    /// Tests whether each value is in the list, or is not if `negated`. The result is NULL where that is unknown.
    pub(super) fn look_up(&self, values: &ColumnarValue, negated: bool) -> Result<ColumnarValue> {
        match values {
            ColumnarValue::Array(values) => {
                Ok(ColumnarValue::Array(Arc::new(self.look_up_rows(values, negated)?)))
            }
            ColumnarValue::Scalar(value) => {
                let found = self.look_up_rows(&value.to_array()?, negated)?;
                Ok(ColumnarValue::Scalar(ScalarValue::Boolean(found.is_valid(0).then(|| found.value(0)))))
            }
        }
    }

    fn look_up_rows(&self, rows: &ArrayRef, negated: bool) -> Result<BooleanArray> {
        if self.is_empty {
            let all = if negated {
                BooleanBuffer::new_set(rows.len())
            } else {
                BooleanBuffer::new_unset(rows.len())
            };
            return Ok(BooleanArray::new(all, None));
        }
        let found = self.set()?.find(&Forms::of(rows).map_err(quiver_types::to_datafusion)?);
        let mut known = rows.logical_nulls();
        if self.has_null {
            // A value that was not found may equal the list's NULL, so its result is NULL.
            known = NullBuffer::union(known.as_ref(), Some(&NullBuffer::new(found.clone())));
        }
        Ok(BooleanArray::new(if negated { !&found } else { found }, known))
    }

    fn set(&self) -> Result<Arc<Set>> {
        if let Some(set) = self.set.get() {
            return Ok(set.clone());
        }
        let set = Arc::new(Set::of(&self.values).map_err(quiver_types::to_datafusion)?);
        Ok(self.set.get_or_init(|| set).clone())
    }

    /// The sorted values. `None` for types whose statistics may use a different order.
    fn sorted(&self) -> Option<&ArrayRef> {
        let sort = || {
            let ty = self.values.data_type();
            let has_order = !ty.is_nested() && !ty.is_floating() && *ty != DataType::Boolean;
            has_order.then(|| sort(&self.values, None).ok()).flatten()
        };
        self.sorted.get_or_init(sort).as_ref()
    }

    /// Clears `may_match` for each container whose range from `least` to `greatest` holds no member. A NULL bound is unknown.
    pub(crate) fn rule_out(&self, least: &ArrayRef, greatest: &ArrayRef, may_match: &mut [bool]) {
        let Some(sorted) = self.sorted() else { return };
        let compare = |bounds: &ArrayRef| make_comparator(sorted, bounds, SortOptions::default());
        let (Ok(to_least), Ok(to_greatest)) = (compare(least), compare(greatest)) else { return };
        for (container, may) in may_match.iter_mut().enumerate() {
            if least.is_null(container) || greatest.is_null(container) {
                continue;
            }
            // Find the first member that is not below the container's minimum.
            let (mut first, mut end) = (0, sorted.len());
            while first < end {
                let middle = first + (end - first) / 2;
                match to_least(middle, container).is_lt() {
                    true => first = middle + 1,
                    false => end = middle,
                }
            }
            *may &= first < sorted.len() && to_greatest(first, container).is_le();
        }
    }

    /// A SHA-256 digest that identifies the list.
    pub(crate) fn digest(&self) -> Result<&str> {
        if let Some(digest) = self.digest.get() {
            return Ok(digest);
        }
        let mut hasher = Sha256::new();
        hasher.update(format!("{} {} {} ", self.values.data_type(), self.has_null, self.is_empty));
        let forms = Forms::of(&self.values).map_err(quiver_types::to_datafusion)?;
        hasher.update(forms.len().to_le_bytes());
        forms.pieces().for_each(|piece| hasher.update(piece));
        let digest = hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(self.digest.get_or_init(|| digest))
    }
}

/// Whether values of the two types can be compared without a cast. This includes vectors with and without a fixed dimension.
fn are_alike(one: &DataType, other: &DataType) -> bool {
    let item = |ty: &DataType| match ty {
        DataType::FixedSizeList(item, _) | DataType::List(item) => Some(item.data_type().clone()),
        _ => None,
    };
    one.equals_datatype(other) || item(one).is_some_and(|item_type| Some(item_type) == item(other))
}

/// Removes duplicates. An array with NULLs, or of a type that cannot form a set, is returned unchanged.
pub(crate) fn distinct(values: &ArrayRef) -> Result<ArrayRef> {
    if values.len() < 2 || values.null_count() > 0 || !Forms::exist(values.data_type()) {
        return Ok(values.clone());
    }
    let firsts = Set::of(values).map_err(quiver_types::to_datafusion)?.firsts();
    match firsts.len() == values.len() {
        true => Ok(values.clone()),
        false => Ok(take(values, &UInt32Array::from(firsts), None)?),
    }
}

/// Whether every value of one numeric type converts to the other exactly, so that distinct values stay distinct.
pub(crate) fn widens_exactly(narrow: &DataType, wide: &DataType) -> bool {
    use DataType::{Decimal128, Decimal256, Float32, Float64, Int16, Int32};
    match wide {
        // A bigint has 19 digits.
        Decimal128(precision, scale) | Decimal256(precision, scale) => {
            narrow.is_signed_integer() && i32::from(*precision) - i32::from(*scale) >= 19 && *scale >= 0
        }
        _ => {
            crate::expressions::lists::widens(narrow, wide)
                || matches!((narrow, wide), (Float32 | Int16 | Int32, Float64) | (Int16, Float32))
        }
    }
}
