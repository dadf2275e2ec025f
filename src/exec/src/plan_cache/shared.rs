//! Generic plans of the queries that the server itself runs on a table, such as the search for the rows that refer to a key. They
//! read no state of a session, so all sessions share them.

use super::generic::GenericPlan;
use super::slots::Slot;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::TableId;
use quiver_catalog::Table;
use std::sync::Arc;

/// The cache is emptied when it has this many plans, which also removes those of dropped tables.
const PLANS_MAX: usize = 256;

/// A plan for one version of a table.
#[derive(Debug)]
pub struct SharedPlan {
    /// The table that the plan reads.
    pub table: Arc<Table>,
    /// The plan and its slots, or `None` if the query must be planned for each execution.
    pub generic: Option<(GenericPlan, Vec<Slot>)>,
}

/// The plans that no execution is using, by their table and a number that the caller gives each kind of query.
#[derive(Debug, Default)]
pub struct SharedPlans(Mutex<HashMap<(TableId, u64), SharedPlan>>);

impl SharedPlans {
    /// Removes a plan from the cache for one execution, if it was made for this version of the table.
    pub fn take(&self, table: &Arc<Table>, query: u64) -> Option<SharedPlan> {
        let plan = self.0.lock().remove(&(table.id, query));
        plan.filter(|plan| Arc::ptr_eq(&plan.table, table))
    }

    /// Keeps a plan whose execution has ended.
    pub fn put(&self, query: u64, plan: SharedPlan) {
        if let Some((generic, _)) = &plan.generic {
            generic.forget_values();
        }
        let mut plans = self.0.lock();
        if plans.len() >= PLANS_MAX {
            plans.clear();
        }
        plans.insert((plan.table.id, query), plan);
    }
}
