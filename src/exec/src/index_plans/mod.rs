//! Rules that let sorts, limits and aggregates read a few rows through an index instead of a whole table.

pub(crate) mod first_rows;
pub(crate) mod indexed_keys;
pub(crate) mod min_max;
pub(crate) mod offsets;
pub(crate) mod pages;
pub(crate) mod sort_bounds;
