//! Enforces the memory and statement-rate quotas of roles and databases. The catalog stores the limits, and each node counts the
//! usage of its own sessions. Connections are limited in `backends`.

mod rate;

use parking_lot::Mutex;
use quiver_base::{DatabaseId, Error, MemoryBudget, MemoryQuota, Result, SqlState};
use quiver_catalog::Catalog;
use quiver_cluster::Cluster;
use quiver_exec::Engine;
use quiver_settings::{Holder, QuotaLimits};
use rate::TokenBucket;
use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Instant;

/// The usage on this node of the roles and databases that have quotas.
#[derive(Debug)]
pub(crate) struct Accounts {
    /// The resources of sessions without a memory quota.
    unlimited: Arc<Resources>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The accounts by holder and OID. An account outlives its sessions, so that a new connection does not begin with a full
    /// bucket.
    accounts: HashMap<(Holder, u32), Arc<Account>>,
    /// Sessions of one role in one database share an engine, because making one takes longer than connecting.
    resources: HashMap<(u32, DatabaseId), Weak<Resources>>,
}

#[derive(Debug)]
struct Account {
    memory_bytes: Arc<AtomicUsize>,
    statements: TokenBucket,
}

/// The memory that a session reserves from, and an engine whose queries do so.
#[derive(Debug)]
pub(crate) struct Resources {
    pub(crate) memory: Arc<MemoryBudget>,
    pub(crate) engine: Arc<Engine>,
    quotas: Vec<Quota>,
}

/// The limits of one role or database, and its account.
#[derive(Clone, Debug)]
struct Quota {
    holder: Holder,
    name: String,
    limits: QuotaLimits,
    account: Arc<Account>,
}

impl PartialEq for Quota {
    fn eq(&self, other: &Quota) -> bool {
        Arc::ptr_eq(&self.account, &other.account) && (&self.name, self.limits) == (&other.name, other.limits)
    }
}

/// The quotas that apply to a session, as one version of the catalog has them.
#[derive(Debug)]
pub(crate) struct SessionQuotas {
    pub(crate) catalog_version: u64,
    pub(crate) resources: Arc<Resources>,
    /// The limits of the session's role and of its database.
    pub(crate) limits: [QuotaLimits; 2],
    rates: Vec<Quota>,
}

impl Accounts {
    pub(crate) fn new(cluster: &Cluster, engine: Arc<Engine>) -> Accounts {
        let unlimited = Arc::new(Resources { memory: cluster.memory().clone(), engine, quotas: Vec::new() });
        Accounts { unlimited, state: Mutex::default() }
    }

    /// The quotas of a session that has not read the catalog yet.
    pub(crate) fn unread(&self) -> SessionQuotas {
        let (resources, limits) = (self.unlimited.clone(), Default::default());
        SessionQuotas { catalog_version: u64::MAX, resources, limits, rates: Vec::new() }
    }

    /// The quotas of a session that has logged in as `role`. Superusers have none, as they have no connection limit.
    pub(crate) fn quotas(&self, catalog: &Catalog, role: u32, database: DatabaseId) -> Result<SessionQuotas> {
        let mut session = SessionQuotas { catalog_version: catalog.version, ..self.unread() };
        let of_role = catalog.roles.get(&role);
        if of_role.is_some_and(|role| role.superuser) {
            // The database's retention applies to superusers too.
            let limits = catalog.databases.get(&database).map(|it| Holder::Database.limits(&it.settings));
            session.limits[Holder::Database as usize].retention_ms = limits.unwrap_or_default().retention_ms;
            return Ok(session);
        }
        let of_role = of_role.map(|it| (Holder::Role, role, &it.name, &it.settings));
        let of_database =
            catalog.databases.get(&database).map(|it| (Holder::Database, database.0, &it.name, &it.settings));
        let mut quotas = Vec::new();
        for (holder, oid, name, stored) in of_role.into_iter().chain(of_database) {
            let limits = holder.limits(stored);
            session.limits[holder as usize] = limits;
            if limits != QuotaLimits::default() {
                quotas.push(Quota {
                    holder,
                    name: name.clone(),
                    limits,
                    account: self.account(catalog, holder, oid),
                });
            }
        }
        session.rates = quotas.iter().filter(|it| it.limits.statements_per_second > 0).cloned().collect();
        quotas.retain(|it| it.limits.memory_kb > 0);
        if !quotas.is_empty() {
            session.resources = self.resources((role, database), quotas)?;
        }
        Ok(session)
    }

    fn account(&self, catalog: &Catalog, holder: Holder, oid: u32) -> Arc<Account> {
        let accounts = &mut self.state.lock().accounts;
        if let Some(account) = accounts.get(&(holder, oid)) {
            return account.clone();
        }
        // Remove the accounts of dropped roles and databases before the map grows. An account in use may be newer than this
        // catalog.
        if accounts.len() == accounts.capacity() {
            accounts.retain(|(holder, oid), account| {
                Arc::strong_count(account) > 1
                    || match holder {
                        Holder::Role => catalog.roles.contains_key(oid),
                        Holder::Database => catalog.databases.contains_key(&DatabaseId(*oid)),
                    }
            });
        }
        let account =
            Arc::new(Account { memory_bytes: Arc::default(), statements: TokenBucket::full(Instant::now()) });
        accounts.insert((holder, oid), account.clone());
        account
    }

    fn resources(&self, key: (u32, DatabaseId), quotas: Vec<Quota>) -> Result<Arc<Resources>> {
        let known = self.state.lock().resources.get(&key).and_then(Weak::upgrade);
        if let Some(known) = known.filter(|known| known.quotas == quotas) {
            return Ok(known);
        }
        let memory = self.unlimited.memory.with_quotas(quotas.iter().map(Quota::of_memory).collect());
        let engine = self.unlimited.engine.with_memory(memory.clone())?;
        let made = Arc::new(Resources { engine, memory, quotas });
        let resources = &mut self.state.lock().resources;
        resources.retain(|_, resources| resources.strong_count() > 0);
        resources.insert(key, Arc::downgrade(&made));
        Ok(made)
    }
}

impl Quota {
    fn holder_name(&self) -> String {
        format!("{} \"{}\"", self.holder.word(), self.name)
    }

    fn of_memory(&self) -> MemoryQuota {
        MemoryQuota {
            holder: self.holder_name(),
            setting: self.holder.memory_setting(),
            limit_bytes: (self.limits.memory_kb as usize).saturating_mul(1024),
            used_bytes: self.account.memory_bytes.clone(),
        }
    }

    fn give_back_statement(&self) {
        self.account.statements.give_back(self.limits.statements_per_second);
    }

    fn too_many_statements(&self) -> Error {
        let message = format!("too many statements per second for {}", self.holder_name());
        let (setting, limit) = (self.holder.rate_setting(), self.limits.statements_per_second);
        Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
            .with_detail(format!("The quota {setting} is {limit} on each node."))
            .with_hint("Retry later, or have a superuser raise the quota.")
    }
}

impl SessionQuotas {
    pub(crate) fn limits_rate(&self) -> bool {
        !self.rates.is_empty()
    }

    pub(crate) fn limits_memory(&self) -> bool {
        !self.resources.quotas.is_empty()
    }

    /// Counts a statement against all quotas, or against none and fails with 53400.
    pub(crate) fn take_statement(&self) -> Result<()> {
        let now = Instant::now();
        for (at, quota) in self.rates.iter().enumerate() {
            if !quota.account.statements.take(quota.limits.statements_per_second, now) {
                self.rates[..at].iter().for_each(Quota::give_back_statement);
                return Err(quota.too_many_statements());
            }
        }
        Ok(())
    }

    /// Undoes [`SessionQuotas::take_statement`].
    pub(crate) fn give_back_statement(&self) {
        self.rates.iter().for_each(Quota::give_back_statement);
    }
}
