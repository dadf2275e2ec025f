//! The fixed oids of system relations and access methods.

/// The oid of `pg_class`, which identifies a relation in `classoid` and `refclassid`.
pub(crate) const PG_CLASS: u32 = 1259;

/// The oid of `pg_attrdef`.
pub(crate) const PG_ATTRDEF: u32 = 2604;

/// The oid of `pg_constraint`.
pub(crate) const PG_CONSTRAINT: u32 = 2606;

pub(crate) const GIN: u32 = 2742;

pub(crate) const GIST: u32 = 783;

pub(crate) const HNSW: u32 = 15_065;

pub(crate) const IVFFLAT: u32 = 15_063;

pub(crate) const BM25: u32 = 15_903;

/// pg_dump writes CREATE EXTENSION only for an oid that a user's object could have.
pub(crate) const FIRST_DUMPED: u32 = 1_000_000_000;

/// The oid of the extension pg_stat_statements. The next one is that of vector in the fixed rows.
pub(crate) const STAT_STATEMENTS: u32 = FIRST_DUMPED - 2;
