//! Runs work on behalf of another node: searches and distributed plans on query nodes, and merges and index builds on data nodes
//! and followers.
//!
//! Stateless nodes are not in the replicated member list. Each sends heartbeats to every replica, and stays registered there for
//! as long as that connection lasts.
//!
//! | file | job |
//! |---|---|
//! | `protocol.rs` | the messages |
//! | `registry.rs` | the stateless nodes whose heartbeats a replica receives |
//! | `placement.rs` | which query node has which segment |
//! | `spread.rs` | searches over several query nodes, with hedged requests |
//! | `searcher.rs` | a query node's end of those searches |
//! | `scan.rs` | the division of a scan among query nodes |
//! | `run.rs` | one node's tasks in a run of a distributed plan |
//! | `coordinator.rs` | the gateway's end of such a run |
//! | `participant.rs` | a query node's end of such a run |
//! | `exchange.rs` | rows on their way between tasks |
//! | `dispatch.rs` | the leader's end of a job |
//! | `executor.rs` | the executing node's end of a job |

mod coordinator;
mod dispatch;
mod exchange;
mod executor;
mod participant;
mod placement;
mod protocol;
mod registry;
mod run;
mod scan;
mod searcher;
mod spread;

pub use coordinator::Coordinator;
pub(crate) use dispatch::Vacancy;
pub(crate) use executor::Executor;
pub(crate) use participant::Participant;
pub use protocol::WorkerRole;
pub(crate) use protocol::{Heartbeat, JobOrder, PLANS_VERSION, Replicas};
pub(crate) use registry::Link;
pub use registry::Workers;
pub use run::{Run, Task, TaskBatches, TaskDecoder, TaskRows};
pub use scan::{ScanShare, Site};
pub(crate) use searcher::Searcher;
pub use spread::{NodeShare, QueryNodes, SpreadHits, SpreadMode, SpreadSearch, SpreadStats};
