//! General physical operators that DataFusion lacks, each with the rule that puts it into a plan.

pub(crate) mod append;
pub(crate) mod apply;
pub(crate) mod cancel;
pub(crate) mod fetch_columns;
pub(crate) mod found_rows;
pub(crate) mod in_order;
pub(crate) mod rounds;
pub(crate) mod subqueries;
pub(crate) mod work_table;
