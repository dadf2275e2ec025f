//! The system views that show the state of sessions, storage and the cluster.

pub(crate) mod metric_views;
pub(crate) mod models;
pub(crate) mod nodes;
pub(crate) mod plans;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod stat_statements;
pub(crate) mod statistics;
pub(crate) mod storage_views;
pub(crate) mod subscriptions;
