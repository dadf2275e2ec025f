//! Work that a node does for another one: searches and scans on query nodes, merges and index builds on data nodes and followers.
//!
//! Nodes without state are on no replicated list. Each sends heartbeats to every replica, and counts there for as long as that connection lasts.
//!
//! | file | job |
//! |---|---|
//! | `protocol.rs` | the messages |
//! | `registry.rs` | the nodes without state that a replica hears |
//! | `placement.rs` | which query node has which segment |
//! | `spread.rs` | searches over several query nodes, with second questions |
//! | `scan.rs` | the gateway's end of a scan over several query nodes |
//! | `scanner.rs` | a query node's end |
//! | `dispatch.rs` | the leader's end of a job |
//! | `executor.rs` | the other end |

mod dispatch;
mod executor;
mod placement;
mod protocol;
mod registry;
mod scan;
mod scanner;
mod spread;

pub(crate) use dispatch::{Vacancy, needs_compiler};
pub(crate) use executor::Executor;
pub use protocol::WorkerRole;
pub(crate) use protocol::{Heartbeat, JobOrder, MESSAGE_BYTES_MAX, Replicas, SearchReply, SearchRequest};
pub(crate) use registry::{Link, Workers};
pub use scan::{ScanAnswer, SpreadScan};
pub(crate) use scanner::Scanner;
pub use scanner::{FragmentInput, FragmentRunner};
pub use spread::{NodeShare, QueryNodes, SpreadHits, SpreadMode, SpreadSearch, SpreadStats};
