//! A lazily created binder, for anything that a statement may have to plan while it runs. Most repeated statements are fully
//! planned already, and creating a binder takes longer than writing a row.

use super::context::{Binder, cast_style, catalog_context};
use crate::context::StatementContext;
use arrow::array::RecordBatch;
use quiver_exec::{Engine, QueryContext};
use quiver_pg_catalog::CatalogContext;
use quiver_settings::Settings;
use quiver_types::CastStyle;
use std::sync::{Arc, OnceLock};

/// A binder that is created on first use, over the snapshot that the statement had when this value was made.
pub struct LateBinder {
    system: Arc<CatalogContext>,
    engine: Arc<Engine>,
    context: Arc<QueryContext>,
    style: Arc<CastStyle>,
    made: OnceLock<Binder>,
}

impl LateBinder {
    /// Captures the statement's current snapshot.
    pub fn new(ctx: &StatementContext<'_>) -> LateBinder {
        LateBinder {
            system: catalog_context(ctx),
            engine: ctx.engine.clone(),
            context: Arc::new(Binder::query_context(ctx, Binder::view_of(ctx))),
            style: Arc::new(cast_style(ctx)),
            made: OnceLock::new(),
        }
    }

    /// A binder over the same snapshot whose queries can also read these rows, and their place among the
    /// [intermediate rows](QueryContext::intermediate).
    pub fn with_rows(&self, rows: RecordBatch) -> (LateBinder, usize) {
        let mut context = QueryContext::clone(&self.context);
        let place = context.intermediate.len();
        context.intermediate.push(vec![rows]);
        let (system, engine, style) = (self.system.clone(), self.engine.clone(), self.style.clone());
        (LateBinder { system, engine, context: Arc::new(context), style, made: OnceLock::new() }, place)
    }

    /// The session's settings.
    pub fn settings(&self) -> &Settings {
        &self.system.settings
    }

    /// The planner and executor.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The session's settings for converting values to and from text.
    pub fn style(&self) -> &CastStyle {
        &self.style
    }

    /// The context that a cached plan needs in order to see the same rows.
    pub fn query_context(&self) -> &Arc<QueryContext> {
        &self.context
    }

    /// Returns the binder, creating it on first use.
    pub fn get(&self) -> &Binder {
        self.made.get_or_init(|| {
            let state = self.engine.state(self.context.clone());
            let (system, style) = (self.system.clone(), self.style.clone());
            Binder::over(system, &self.engine, state, style, &[])
        })
    }
}
