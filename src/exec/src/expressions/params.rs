//! The parameters of generic plans. Each reads its value from a slot that is filled before an execution.

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use parking_lot::RwLock;
use quiver_base::{Error, SqlState};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The values of one run. Reading a parameter that has none is an error.
#[derive(Debug, Default)]
pub(crate) struct Slots(RwLock<Vec<Option<ScalarValue>>>);

impl Slots {
    pub(crate) fn fill(&self, values: Vec<ScalarValue>) {
        self.fill_partly(values.into_iter().map(Some).collect());
    }

    pub(crate) fn fill_partly(&self, values: Vec<Option<ScalarValue>>) {
        *self.0.write() = values;
    }
}

/// The parameter values that a plan's first run is expected to have. The planner uses their selectivity to find the smaller
/// side of a join. They are kept outside the slots, where they would be folded into the plan.
#[derive(Debug)]
pub(crate) struct Expected {
    pub(crate) slots: Arc<Slots>,
    pub(crate) values: Vec<ScalarValue>,
}

impl Expected {
    /// Calls `act` with the values temporarily in their slots.
    pub(crate) fn with<T>(&self, act: impl FnOnce() -> T) -> T {
        self.slots.fill(self.values.clone());
        let done = act();
        self.slots.fill(Vec::new());
        done
    }
}

/// A parameter whose value is in a slot when the plan runs.
#[derive(Debug)]
pub(crate) struct Param {
    id: String,
    place: usize,
    field: FieldRef,
    slots: Arc<Slots>,
    signature: Signature,
}

impl Param {
    /// A call that returns the value of slot number `place`.
    pub(crate) fn call(id: String, place: usize, field: FieldRef, slots: Arc<Slots>) -> Expr {
        // The value is stable throughout a run. The pass that folds stable calls has already seen the plan.
        let signature = Signature::nullary(Volatility::Stable);
        let param = Param { id, place, field, slots, signature };
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(ScalarUDF::new_from_impl(param)), vec![]))
    }

    /// The parameter's name, such as `$1`.
    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// The parameter's value in this run.
    pub(crate) fn value(&self) -> DfResult<ScalarValue> {
        let value = self.slots.0.read().get(self.place).cloned().flatten();
        value.ok_or_else(|| {
            let message = format!("there is no parameter {}", self.id);
            quiver_types::to_datafusion(Error::new(SqlState::UNDEFINED_PARAMETER, message))
        })
    }

    /// Measures the parameter's value without copying it. Returns `None` if the plan is not running.
    pub(crate) fn measured(&self, measure: fn(&ScalarValue) -> usize) -> Option<usize> {
        self.slots.0.read().get(self.place)?.as_ref().map(measure)
    }

    /// The parameter that a call in a logical plan reads.
    pub(crate) fn of_call(expr: &Expr) -> Option<&Param> {
        match expr {
            Expr::ScalarFunction(call) => call.func.inner().downcast_ref(),
            _ => None,
        }
    }

    /// The parameter that a call in a physical plan reads.
    pub(crate) fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<&Param> {
        expr.downcast_ref::<ScalarFunctionExpr>()?.fun().inner().downcast_ref()
    }

    /// The parameter's value in this run, as a literal.
    pub(crate) fn literal(&self) -> DfResult<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Literal::new_with_metadata(self.value()?, self.metadata())))
    }

    /// The type that the parameter's context requires.
    pub(crate) fn field(&self) -> &FieldRef {
        &self.field
    }

    fn metadata(&self) -> Option<FieldMetadata> {
        (!self.field.metadata().is_empty()).then(|| FieldMetadata::from(self.field.as_ref()))
    }

    /// The type of its values.
    pub(crate) fn data_type(&self) -> &DataType {
        self.field.data_type()
    }

    /// A handle that reads the parameter's value in later runs.
    pub(crate) fn reader(&self) -> ParamReader {
        ParamReader { slots: self.slots.clone(), place: self.place }
    }
}

/// Reads a parameter's value in the current run.
#[derive(Clone, Debug)]
pub(crate) struct ParamReader {
    slots: Arc<Slots>,
    place: usize,
}

impl ParamReader {
    /// The value, or NULL if the plan is not running.
    pub(crate) fn value(&self) -> ScalarValue {
        self.slots.0.read().get(self.place).cloned().flatten().unwrap_or(ScalarValue::Null)
    }
}

impl PartialEq for ParamReader {
    fn eq(&self, other: &Self) -> bool {
        self.place == other.place && Arc::ptr_eq(&self.slots, &other.slots)
    }
}

impl PartialEq for Param {
    fn eq(&self, other: &Self) -> bool {
        self.place == other.place && Arc::ptr_eq(&self.slots, &other.slots)
    }
}

impl Eq for Param {}

impl Hash for Param {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.place.hash(state);
    }
}

impl ScalarUDFImpl for Param {
    fn name(&self) -> &str {
        &self.id
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> DfResult<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(self.field.clone())
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        Ok(ColumnarValue::Scalar(self.value()?))
    }
}
