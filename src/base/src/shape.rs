//! The names of the geometric types. The crate `types` has their values.

use serde::{Deserialize, Serialize};

/// A geometric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[allow(missing_docs)] // the names are PostgreSQL's
pub enum Shape {
    Point,
    Lseg,
    Line,
    Box,
    Path,
    Polygon,
    Circle,
}

impl Shape {
    /// All geometric types.
    pub const ALL: [Shape; 7] =
        [Self::Point, Self::Lseg, Self::Line, Self::Box, Self::Path, Self::Polygon, Self::Circle];

    /// The name of the type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Point => "point",
            Self::Lseg => "lseg",
            Self::Line => "line",
            Self::Box => "box",
            Self::Path => "path",
            Self::Polygon => "polygon",
            Self::Circle => "circle",
        }
    }
}
