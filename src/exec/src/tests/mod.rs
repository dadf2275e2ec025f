//! Tests of the whole crate. They are in the binary of the unit tests, because each further binary links all of DataFusion.

mod cluster;
mod datafusion_defects;
