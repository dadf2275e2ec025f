//! Background work on a shard: which job is due, how it runs, and how its result takes effect.

pub(crate) mod arrivals;
pub(crate) mod job;
pub(crate) mod lineage;
pub(crate) mod merge;
pub(crate) mod policy;
pub(crate) mod publish;
pub(crate) mod remote_job;
pub(crate) mod run;
pub(crate) mod segment_size;
