//! The statements that create and change tables and their columns.

pub(in crate::ddl) mod alter;
pub(in crate::ddl) mod alter_column;
pub(in crate::ddl) mod changes;
pub(in crate::ddl) mod clone;
pub(in crate::ddl) mod cluster;
pub(in crate::ddl) mod collations;
pub(in crate::ddl) mod column_checks;
pub(in crate::ddl) mod constant;
pub(in crate::ddl) mod create;
pub(in crate::ddl) mod identity;
pub(in crate::ddl) mod like;
pub(in crate::ddl) mod restored;
pub(in crate::ddl) mod retype;
pub(in crate::ddl) mod storage;
pub(in crate::ddl) mod storage_parameters;
pub(in crate::ddl) mod table_options;
pub(in crate::ddl) mod truncate;
pub(in crate::ddl) mod typed;
pub(in crate::ddl) mod validation;
