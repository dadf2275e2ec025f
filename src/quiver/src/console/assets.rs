//! The console's static files, which are compiled into the binary as they are written.

use axum::Router;
use axum::http::header;
use axum::response::Html;
use axum::routing::get;

/// Pairs the URL path of each file with its contents.
macro_rules! files {
    ($($name:literal,)*) => {
        &[$((concat!("/console/", $name), include_str!(concat!("../../console/", $name))),)*]
    };
}

const FILES: &[(&str, &str)] = files![
    "api.js",
    "app.js",
    "backlog.js",
    "chart.js",
    "dom.js",
    "editor.js",
    "format.js",
    "grid.js",
    "icon.svg",
    "map.js",
    "pages/cluster.js",
    "pages/explore.js",
    "pages/login.js",
    "pages/query.js",
    "pages/rows.js",
    "pages/search.js",
    "pages/statements.js",
    "pages/table.js",
    "pages/tables.js",
    "plan.js",
    "projection.js",
    "recall.js",
    "settings.js",
    "styles/base.css",
    "styles/components.css",
    "styles/pages.css",
    "vectors.js",
    "widgets.js",
];

/// The page at `/`, and the files that it loads.
pub(super) fn router() -> Router {
    let page = Router::new().route("/", get(Html(include_str!("../../console/index.html"))));
    FILES.iter().fold(page, |router, &(path, contents)| {
        let content_type = match path.rsplit('.').next() {
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        };
        router.route(path, get(([(header::CONTENT_TYPE, content_type)], contents)))
    })
}
