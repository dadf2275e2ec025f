//! Values of the geometric types. A value is stored in the binary form that PostgreSQL sends.
//!
//! | file | job |
//! |---|---|
//! | `figures.rs` | The figures, their bytes and their measures |
//! | `text.rs` | The text forms |
//! | `conversions.rs` | The casts between the types |

mod conversions;
mod figures;
mod text;

pub use conversions::{CASTS, converted, polygon_in};
pub use figures::{Circle, Figure, Line, Path, Point, Polygon, Rectangle, Segment, receive, tolerant};
pub(crate) use text::{parse, put_text};
