//! Looks up the functions that a statement may call by name. The functions that read the session, the cluster or its catalog
//! are defined here; the others are in the crate `functions`.

mod advisory;
mod models;
mod nodes;
mod notify;
mod prewarm;
mod random;
mod sequence;
mod session;
mod signal;
mod stat_statements;
mod statistics;
mod subscriptions;
mod verification;

pub(crate) use models::ModelFailure;
pub use models::{usable_model, vector_array};
pub use random::RandomNumbers;
pub use sequence::wait;
pub use session::FunctionContext;

use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, ScalarUDF, Volatility};
use quiver_base::Result;
use quiver_functions::{SessionContext, by_name, fixed, session_function};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// Every scalar function that a statement may call, by name: the session's functions, Quiver's own, DataFusion's and those of
/// the vector extension.
#[derive(Debug)]
pub struct FunctionSet {
    context: Arc<FunctionContext>,
    /// The functions that read the session. They are only created when a lookup first needs them.
    session: OnceLock<HashMap<String, Arc<ScalarUDF>>>,
    engine: Arc<SessionState>,
    /// Whether the statement is assumed not to change any setting while it runs.
    has_fixed_settings: AtomicBool,
    /// Whether a call was bound under that assumption.
    relies_on_fixed_settings: AtomicBool,
    /// Whether a part of the statement that has been bound so far changes a setting.
    has_changed_setting: AtomicBool,
}

impl FunctionSet {
    /// Creates the function set for one statement.
    pub fn new(context: Arc<FunctionContext>, engine: Arc<SessionState>) -> FunctionSet {
        let (has_fixed_settings, relies_on_fixed_settings, has_changed_setting) = Default::default();
        FunctionSet {
            context,
            session: OnceLock::new(),
            engine,
            has_fixed_settings,
            relies_on_fixed_settings,
            has_changed_setting,
        }
    }

    /// Runs `bind` on the assumption that the statement changes no setting, so that `current_setting()` is stable and can
    /// be used by indexes and cached plans. If the statement turns out to call `set_config()` or a routine that changes
    /// settings, it is bound again without the assumption.
    pub fn assuming_fixed_settings<T>(&self, bind: impl Fn() -> Result<T>) -> Result<T> {
        self.has_fixed_settings.store(true, Ordering::Relaxed);
        let bound = bind()?;
        let was_right = self.has_fixed_settings.swap(false, Ordering::Relaxed);
        if was_right || !self.relies_on_fixed_settings.load(Ordering::Relaxed) {
            Ok(bound)
        } else {
            self.running_earlier(false, bind)
        }
    }

    /// Notes that the statement calls a function that changes a setting.
    pub fn note_changed_setting(&self) {
        self.has_fixed_settings.store(false, Ordering::Relaxed);
        self.has_changed_setting.store(true, Ordering::Relaxed);
    }

    /// Whether a part of the statement that has been bound so far changes a setting.
    pub fn has_changed_setting(&self) -> bool {
        self.has_changed_setting.load(Ordering::Relaxed)
    }

    /// Binds a part of the statement that runs before other parts that have already been bound. `had_changed` is the value that
    /// [`Self::has_changed_setting`] returned before those parts were bound.
    pub fn running_earlier<T>(&self, had_changed: bool, bind: impl FnOnce() -> T) -> T {
        let has_changed = self.has_changed_setting.swap(had_changed, Ordering::Relaxed);
        let bound = bind();
        self.has_changed_setting.fetch_or(has_changed, Ordering::Relaxed);
        bound
    }

    /// The stable form of a function for these arguments, if it has one. `current_setting()` stays volatile if each row can name
    /// another setting, because the cache of filters cannot tell on which settings the result then depends.
    pub fn stable_form(&self, function: &ScalarUDF, args: &[Expr]) -> Option<Arc<ScalarUDF>> {
        let is_constant = |arg: &Expr| matches!(arg, Expr::Literal(..) | Expr::Placeholder(_));
        let is_stable = function.name() == "current_setting"
            && self.has_fixed_settings.load(Ordering::Relaxed)
            && args.iter().all(is_constant);
        is_stable.then(|| {
            self.relies_on_fixed_settings.store(true, Ordering::Relaxed);
            session::current_setting(&self.context, Volatility::Stable).udf()
        })
    }

    /// Looks up a function that calls a model, and returns it with the number of its parameters.
    pub fn of_model(&self, name: &str) -> Option<(quiver_functions::Function, usize)> {
        models::function(&self.context, name)
    }

    /// Looks up a function by its lower-case name.
    pub fn get(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        if let Some(function) = fixed().get(name) {
            return Some(function.clone());
        }
        if name == "set_config" {
            self.note_changed_setting();
        }
        let context = &self.context;
        if name == "pg_stat_statements_reset"
            && !context.database.extensions.contains_key("pg_stat_statements")
        {
            return None;
        }
        if name == "pg_prewarm" {
            return context
                .database
                .extensions
                .contains_key(name)
                .then(|| prewarm::function(context.clone()).udf());
        }
        let (style, session) = (context.style.clone(), context.session.clone());
        let started_us = session.backends.upgrade().map_or(session.started_us, |server| server.started_us);
        if let Some(function) =
            session_function(&Arc::new(SessionContext { style, session, started_us }), name)
        {
            return Some(function.udf());
        }
        // The names are the same in every session, and making the functions takes longer than analysing a statement.
        static NAMES: OnceLock<HashSet<String>> = OnceLock::new();
        let session = || self.session.get_or_init(|| session_functions(&self.context));
        match NAMES.get_or_init(|| session().keys().cloned().collect()).contains(name) {
            true => session().get(name).cloned(),
            false => self.engine.scalar_functions().get(name).cloned(),
        }
    }
}

fn session_functions(context: &Arc<FunctionContext>) -> HashMap<String, Arc<ScalarUDF>> {
    let lists = [
        session::functions(context),
        random::functions(context),
        signal::functions(context),
        advisory::functions(context),
        sequence::functions(context),
        nodes::functions(context),
        verification::functions(context),
        notify::functions(context),
        subscriptions::functions(context),
        stat_statements::functions(context),
        statistics::functions(context),
    ];
    by_name(lists.into_iter().flatten())
}

/// Translates the engine's name for a function into PostgreSQL's name. A set-returning function is planned as a function that
/// returns a list, with the suffix `_list`.
pub fn postgresql_name(planned: &str) -> &str {
    match planned {
        "array_replace_all" => "array_replace",
        "array_concat" => "array_cat",
        planned => planned.strip_suffix("_list").unwrap_or(planned),
    }
}
