//! The web console: static pages, and a small API through which they run SQL as the role that has logged in.
//!
//! The console is a client of the SQL server, and has no other access to the database. The pages are in `src/quiver/console`.

mod api;
mod assets;
mod connection;
mod guard;
mod logins;
mod report;

use axum::{Router, middleware};
use quiver_sql::Gateway;
use std::sync::Arc;

/// The console's routes. `hosts` are the names under which it may be opened, besides those that are always safe.
pub(crate) fn router(gateway: Gateway, hosts: Vec<String>) -> Router {
    let guard = Arc::new(guard::Guard { gateway: gateway.clone(), hosts });
    assets::router()
        .merge(api::router(gateway))
        .route_layer(middleware::from_fn_with_state(guard, guard::check))
}
