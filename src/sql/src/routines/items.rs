//! Changes an array variable in place. An Arrow array is immutable, so a loop that fills one would copy it for each item.

use super::cell::Cell;
use super::frame::{Frame, UNCOUNTED_BYTES};
use super::value::{Value, detached};
use crate::conform::{joined, list_of};
use crate::statement::Analyzed;
use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, HashMap};
use datafusion::logical_expr::{Expr, ExprSchemable};
use quiver_analyzer::bind::param_index;
use quiver_analyzer::context::{StatementContext, VariableUse};
use quiver_base::{Error, Result, SqlState, SqlType, array_bytes};
use quiver_exec::scalar::{Input, Kind, Scalar};
use quiver_functions::{LABEL, PgCast};
use quiver_parser::plpgsql::{Slot, Sql, Target};
use std::sync::{Arc, OnceLock};

/// The most items that an assignment to a subscript adds to an array.
const GAP_MAX: usize = 1 << 16;
/// The largest array, which is PostgreSQL's limit too. The offsets of its Arrow form cannot overflow below it.
const BYTES_MAX: usize = 1 << 30;
/// Changes are merged into the Arrow array once they are this many, and a quarter of its items.
const CHANGES_MIN: usize = 256;

/// An array of one dimension, as an Arrow array of items and the changes since that was built.
#[derive(Clone, Debug)]
pub(super) struct Items {
    pub ty: Arc<SqlType>,
    item_type: Arc<SqlType>,
    stored: ArrayRef,
    replaced: HashMap<usize, Cell>,
    appended: Vec<Cell>,
    bytes: usize,
    /// The array with all changes, once something has read it as a whole.
    whole: OnceLock<Option<Value>>,
}

impl Items {
    /// A NULL array counts as empty.
    fn of(array: &Value) -> Result<Items> {
        let Value { ty: item_type, array: stored } = array.items()?;
        Ok(Items {
            ty: array.ty.clone(),
            item_type,
            bytes: array_bytes(&stored),
            stored,
            replaced: HashMap::default(),
            appended: Vec::new(),
            whole: OnceLock::new(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.stored.len() + self.appended.len()
    }

    /// The item at a position before the end.
    pub(super) fn get(&self, at: usize) -> Option<Input<'_>> {
        match at
            .checked_sub(self.stored.len())
            .map_or_else(|| self.replaced.get(&at), |it| self.appended.get(it))
        {
            Some(cell) => cell.input(),
            None => Some(Input::Item(&self.item_type, &self.stored, at)),
        }
    }

    pub(super) fn value(&self) -> Option<&Value> {
        self.whole.get_or_init(|| self.merged().ok()).as_ref()
    }

    fn merged(&self) -> Result<Value> {
        let mut replaced: Vec<_> = self.replaced.iter().collect();
        replaced.sort_unstable_by_key(|(at, _)| **at);
        let (mut parts, mut next) = (Vec::new(), 0);
        for run in replaced.chunk_by(|(a, _), (b, _)| **a + 1 == **b) {
            parts.push(self.stored.slice(next, run[0].0 - next));
            parts.push(self.array_of(run.iter().map(|(_, cell)| *cell))?);
            next = run[0].0 + run.len();
        }
        parts.push(self.stored.slice(next, self.stored.len() - next));
        parts.push(self.array_of(self.appended.iter())?);
        Ok(Value { ty: self.ty.clone(), array: list_of(&self.ty, &parts)? })
    }

    fn array_of<'c>(&self, cells: impl Iterator<Item = &'c Cell> + Clone) -> Result<ArrayRef> {
        if let Some(array) = Kind::of(&self.item_type).and_then(|kind| Cell::natives(kind, cells.clone())) {
            return Ok(array);
        }
        let arrays = cells.map(|it| it.value().map(|it| it.array)).collect::<Option<Vec<_>>>();
        joined(self.stored.data_type(), &arrays.ok_or_else(|| Error::internal("an item has no value"))?)
    }

    /// The position that an assignment to a subscript writes.
    fn position(&self, subscript: i64) -> Result<usize> {
        let at = usize::try_from(subscript - 1).ok().filter(|at| *at == 0 || self.len() > 0);
        let at = at.ok_or_else(|| Error::unsupported("an array whose first subscript is not 1"))?;
        if at > self.len() + GAP_MAX {
            let message = format!("an assignment can extend an array by at most {GAP_MAX} items");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(at)
    }

    /// A value as an item.
    fn cell_of(&self, value: &Value, ctx: &StatementContext<'_>) -> Result<Cell> {
        let array = detached(&value.cast(&self.item_type, ctx)?)?;
        Ok(Cell::Array(Value { ty: self.item_type.clone(), array }))
    }

    /// The size of the array after `set`, or more.
    fn bytes_with(&self, at: usize, item: &Cell) -> Result<usize> {
        let bytes = self.bytes + at.saturating_sub(self.len()) * size_of::<Cell>() + item.bytes();
        if bytes > BYTES_MAX {
            let message = format!("array size exceeds the maximum allowed ({BYTES_MAX})");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(bytes)
    }

    /// Writes an item. NULLs fill the gap behind the end. After an error, the array is as it was.
    fn set(&mut self, at: usize, item: Cell) -> Result<()> {
        let changes = self.replaced.len() + self.appended.len();
        if let Some(Some(whole)) = self.whole.take() {
            *self = Items::of(&whole)?;
        } else if changes >= CHANGES_MIN.max(self.stored.len() / 4) {
            *self = Items::of(&self.merged()?)?;
        }
        self.bytes = self.bytes_with(at, &item)?;
        let former = match at.checked_sub(self.stored.len()) {
            None => self.replaced.insert(at, item),
            Some(at) if at < self.appended.len() => Some(std::mem::replace(&mut self.appended[at], item)),
            Some(at) => {
                if at > self.appended.len() {
                    let array = new_null_array(self.stored.data_type(), 1);
                    self.appended.resize(at, Cell::Array(Value { ty: self.item_type.clone(), array }));
                }
                self.appended.push(item);
                None
            }
        };
        self.bytes = self.bytes.saturating_sub(former.map_or(0, |it| it.bytes()));
        Ok(())
    }

    /// Removes appended items.
    fn truncate(&mut self, length: usize) {
        self.appended.truncate(length.saturating_sub(self.stored.len()));
        self.stored = self.stored.slice(0, length.min(self.stored.len()));
    }
}

impl Value {
    /// A copy of the array with another value at a subscript.
    pub(super) fn with_item(
        &self,
        subscript: i32,
        value: &Value,
        ctx: &StatementContext<'_>,
    ) -> Result<Value> {
        if let SqlType::MultiArray(item) = &*self.ty {
            let list = SqlType::Array(item.clone());
            return Value::new(list.clone(), self.cast(&list, ctx)?).with_item(subscript, value, ctx);
        }
        let mut items = Items::of(self)?;
        items.set(items.position(subscript.into())?, items.cell_of(value, ctx)?)?;
        items.merged()
    }
}

/// An expression of the form `variable || value`, or a call of `array_append` or `array_cat` that means the same.
pub(super) struct Append {
    pub slot: Slot,
    /// The value, if it is one item.
    pub item: Option<Expr>,
    /// Whether the value reads the variable, too.
    reads_variable: bool,
}

impl Append {
    pub(super) fn of(analyzed: &Analyzed, used: &[VariableUse]) -> Option<Append> {
        let whole = analyzed.only_expression()?.unalias();
        let Expr::ScalarFunction(call) = unlabelled(&whole) else { return None };
        let ("array_append" | "array_concat", [array, value]) = (call.name(), call.args.as_slice()) else {
            return None;
        };
        let slot_of = |expr: &Expr| match expr {
            Expr::Placeholder(it) => used.get(param_index(&it.id)?).filter(|it| it.field.is_none()),
            _ => None,
        };
        let slot = slot_of(unlabelled(array))?.slot;
        let is_plain = unlabelled(&whole) == &whole && unlabelled(array) == array;
        Some(Append {
            slot,
            item: (is_plain && call.name() == "array_append").then(|| value.clone()),
            reads_variable: value.exists(|it| Ok(slot_of(it).is_some_and(|it| it.slot == slot))).ok()?,
        })
    }
}

/// An array without the casts that only change how its type is described, as those of `jsonb[]` and `vector[]` do.
fn unlabelled(array: &Expr) -> &Expr {
    let item_type = |ty: &DataType| match ty {
        DataType::List(item) => Some(item.data_type().clone()),
        _ => None,
    };
    match array {
        Expr::ScalarFunction(call)
            if call.name() == LABEL || call.func.inner().downcast_ref().is_some_and(PgCast::keeps_value) =>
        {
            unlabelled(&call.args[0])
        }
        Expr::Cast(cast)
            if cast
                .expr
                .get_type(&DFSchema::empty())
                .is_ok_and(|own| item_type(&own) == item_type(cast.field.data_type()))
                && item_type(cast.field.data_type()).is_some() =>
        {
            unlabelled(&cast.expr)
        }
        other => other,
    }
}

impl Frame<'_> {
    /// The items of a variable that can be changed in place, which a NULL cannot.
    fn items(&mut self, slot: Slot) -> Option<&mut Items> {
        if let Cell::Array(array) = &self.values[slot] {
            let is_plain =
                matches!(&**self.unconstrained_type(slot)?, SqlType::Array(item) if !item.is_array());
            let items = Items::of(Some(array).filter(|it| is_plain && !it.is_null())?).ok()?;
            let whole = OnceLock::from(Some(array.clone()));
            self.values[slot] = Cell::Items(Box::new(Items { whole, ..items }));
        }
        match &mut self.values[slot] {
            Cell::Items(items) => Some(items),
            _ => None,
        }
    }

    /// Writes an item of a variable for which `items` has succeeded.
    fn write_item(&mut self, slot: Slot, at: usize, item: Cell) -> Result<()> {
        let Cell::Items(items) = &mut self.values[slot] else {
            return Err(Error::internal("the variable is not an array"));
        };
        let bytes = items.bytes_with(at, &item)?;
        if bytes > UNCOUNTED_BYTES {
            let held = self.memory.entry(slot).or_insert_with(|| self.ctx.memory.empty());
            if bytes > held.bytes() {
                held.try_grow("the variables of a function", bytes - held.bytes() + UNCOUNTED_BYTES)?;
            }
        }
        items.set(at, item)
    }

    /// Runs `variable[subscript] := value` natively. `None` if that is not possible, and nothing has changed.
    pub(super) fn assign_item_natively(&mut self, slot: Slot, subscript: Sql, Sql(value): Sql) -> Option<()> {
        let Scalar::Int(subscript) = self.native(subscript, Kind::Int4)? else { return None };
        let items = self.items(slot)?;
        let (at, kind) = (items.position(subscript).ok()?, Kind::of(&items.item_type)?);
        let item = Cell::computed(self.compiled.natives[value].as_ref()?, &self.cells(), kind)?;
        self.write_item(slot, at, item).ok()
    }

    /// The same for `variable := variable || value`.
    pub(super) fn append_natively(&mut self, slot: Slot, Sql(value): Sql) -> Option<()> {
        self.compiled.appended_items[value].as_ref().filter(|(array, _)| *array == slot)?;
        let items = self.items(slot)?;
        let (at, kind) = (items.len(), Kind::of(&items.item_type)?);
        let item = Cell::computed(&self.compiled.appended_items[value].as_ref()?.1, &self.cells(), kind)?;
        self.write_item(slot, at, item).ok()
    }

    /// Assigns a value to an item of a variable. Returns false if the variable cannot be changed in place.
    pub(super) fn assign_item(&mut self, slot: Slot, subscript: i32, value: &Value) -> Result<bool> {
        self.items(slot);
        let Cell::Items(items) = &self.values[slot] else { return Ok(false) };
        let (at, item) = (items.position(subscript.into())?, items.cell_of(value, &self.ctx)?);
        self.write_item(slot, at, item).map(|()| true)
    }

    /// Runs an assignment in place if it appends to its variable, and returns whether it does.
    pub(super) async fn append(&mut self, slot: Slot, value: Sql) -> Result<bool> {
        let is_append = self.compiled.statements[value.0].as_ref().is_some_and(|known| {
            known.append.as_ref().is_some_and(|it| it.slot == slot && !it.reads_variable)
                && known.analyzed.needs_no_snapshot()
                && known.analyzed.is_current(&self.ctx)
        });
        let Some(items) = is_append.then(|| self.items(slot)).flatten() else { return Ok(false) };
        // With an empty array in the variable, the expression gives just the new items.
        let (ty, length) = (items.ty.clone(), items.len());
        let empty = Cell::Array(Value { array: list_of(&ty, &[])?, ty: ty.clone() });
        let array = std::mem::replace(&mut self.values[slot], empty);
        let added = self.value(value).await;
        self.values[slot] = array;
        let added = Value { array: added?.cast(&ty, &self.ctx)?, ty }.items()?;
        if added.array.len() > length / 16 + 1 {
            // One copy is faster than so many single items.
            let before = self.read(&Target { slot, field: None })?;
            let array = list_of(&before.ty, &[before.items()?.array, added.array])?;
            return self.set(slot, &Value { array, ..before }).map(|()| true);
        }
        for (at, item) in added.each().enumerate() {
            let array = detached(&item.array)?;
            // Only a limit can make this fail. A handler must then find none of the items.
            if let Err(error) = self.write_item(slot, length + at, Cell::Array(Value { array, ..item })) {
                self.items(slot).into_iter().for_each(|items| items.truncate(length));
                return Err(error);
            }
        }
        Ok(true)
    }
}
