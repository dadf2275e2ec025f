//! Estimates the size of the rows that an operator returns.

use crate::plan_nodes::{Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use arrow::datatypes::Schema;

/// The bytes of a row, if each value of varying length has `varying` of them.
pub(crate) fn row_bytes(schema: &Schema, varying: usize) -> usize {
    schema.fields().iter().map(|field| fixed_width(field.data_type()).unwrap_or(varying)).sum()
}

/// The bytes to allow for a row of a plan.
pub(super) fn output_bytes(plan: &Plan) -> usize {
    row_bytes(&plan.schema(), VARYING_BYTES) + long_value_bytes(plan)
}

/// The long values of a scan are assumed to pass through every operator that returns any value of varying length.
pub(crate) fn long_value_bytes(plan: &Plan) -> usize {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scan.long_value_bytes();
    }
    if plan.schema().fields().iter().all(|field| fixed_width(field.data_type()).is_some()) {
        return 0;
    }
    let inputs = plan.children().into_iter().map(long_value_bytes);
    if role(plan) == Role::Joins { inputs.sum() } else { inputs.max().unwrap_or(0) }
}
