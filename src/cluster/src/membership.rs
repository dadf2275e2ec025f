//! What a node does for its cluster: joins it, takes calls, has the groups' replicas follow the list of nodes, keeps copies of objects, passes
//! sessions on, and tells how it is. And how a cluster begins anew, from one node or a backup.

mod consent;
mod copies;
mod floors;
mod host;
mod join;
mod keeper;
mod recover;
mod restarts;
mod restore;
mod session_service;
mod sessions;
mod start;
mod status;

pub use restore::{RestoreReport, restore};
pub use session_service::SessionService;
pub use sessions::Served;
pub use status::NodeStatus;
