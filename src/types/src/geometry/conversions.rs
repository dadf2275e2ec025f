//! The casts between geometric types. Each is also a function with the name of its result's type.

use super::figures::{Circle, Figure, Path, Point, Polygon, Rectangle, Segment, tolerant};
use quiver_base::{Error, Result, Shape, SqlState};
use std::f64::consts::{PI, SQRT_2};

/// The most corners of a polygon that is made of a circle. Their coordinates take 16 MB.
const CORNERS_MAX: i64 = 1 << 20;

/// The source and the target of each cast.
pub const CASTS: [(Shape, Shape); 14] = [
    (Shape::Point, Shape::Box),
    (Shape::Lseg, Shape::Point),
    (Shape::Path, Shape::Polygon),
    (Shape::Box, Shape::Point),
    (Shape::Box, Shape::Lseg),
    (Shape::Box, Shape::Polygon),
    (Shape::Box, Shape::Circle),
    (Shape::Polygon, Shape::Point),
    (Shape::Polygon, Shape::Path),
    (Shape::Polygon, Shape::Box),
    (Shape::Polygon, Shape::Circle),
    (Shape::Circle, Shape::Point),
    (Shape::Circle, Shape::Box),
    (Shape::Circle, Shape::Polygon),
];

/// Converts stored bytes by one of [`CASTS`].
pub fn converted(from: Shape, to: Shape, bytes: &[u8]) -> Result<Vec<u8>> {
    Ok(match (from, to) {
        (Shape::Point, Shape::Box) => Point::decode(bytes).map(|it| Rectangle::new(it, it))?.encode(),
        (Shape::Lseg, Shape::Point) => Segment::decode(bytes)?.center().encode(),
        (Shape::Path, Shape::Polygon) => match Path::decode(bytes)? {
            Path { is_closed: true, points } => Polygon(points).encode(),
            _ => {
                return Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "open path cannot be converted to polygon",
                ));
            }
        },
        (Shape::Box, Shape::Point) => Rectangle::decode(bytes)?.diagonal().center().encode(),
        (Shape::Box, Shape::Lseg) => Rectangle::decode(bytes)?.diagonal().encode(),
        (Shape::Box, Shape::Polygon) => Polygon(Rectangle::decode(bytes)?.corners().into()).encode(),
        (Shape::Box, Shape::Circle) => {
            let diagonal = Rectangle::decode(bytes)?.diagonal();
            Circle { center: diagonal.center(), radius: diagonal.center().distance(diagonal.0) }.encode()
        }
        (Shape::Polygon, Shape::Point) => mean_circle(&Polygon::decode(bytes)?).center.encode(),
        (Shape::Polygon, Shape::Path) => Path { is_closed: true, points: Polygon::decode(bytes)?.0 }.encode(),
        (Shape::Polygon, Shape::Box) => Polygon::decode(bytes)?.bounds().encode(),
        (Shape::Polygon, Shape::Circle) => mean_circle(&Polygon::decode(bytes)?).encode(),
        (Shape::Circle, Shape::Point) => Circle::decode(bytes)?.center.encode(),
        (Shape::Circle, Shape::Box) => {
            let Circle { center, radius } = Circle::decode(bytes)?;
            let corner = |offset: f64| Point { x: center.x + offset, y: center.y + offset };
            Rectangle::new(corner(radius / SQRT_2), corner(-radius / SQRT_2)).encode()
        }
        (Shape::Circle, Shape::Polygon) => polygon_in(12, &Circle::decode(bytes)?)?.encode(),
        _ => return Err(Error::internal(format!("a cast from {} to {}", from.name(), to.name()))),
    })
}

/// The circle around the mean of the corners, with their mean distance from it as its radius.
fn mean_circle(Polygon(corners): &Polygon) -> Circle {
    let mean = |value: &dyn Fn(&Point) -> f64| {
        corners.iter().map(value).fold(0.0, |sum, it| sum + it) / corners.len() as f64
    };
    let center = Point { x: mean(&|it| it.x), y: mean(&|it| it.y) };
    Circle { center, radius: mean(&|it| it.distance(center)) }
}

/// The regular polygon in a circle, clockwise from its leftmost point.
pub fn polygon_in(corners: i64, Circle { center, radius }: &Circle) -> Result<Polygon> {
    let (state, message) = match corners {
        _ if tolerant::eq(*radius, 0.0) => {
            (SqlState::FEATURE_NOT_SUPPORTED, "cannot convert circle with radius zero to polygon")
        }
        ..2 => (SqlState::INVALID_PARAMETER_VALUE, "must request at least 2 points"),
        2..=CORNERS_MAX => {
            let angles = (0..corners).map(|at| 2.0 * PI / corners as f64 * at as f64);
            let corner =
                |angle: f64| Point { x: center.x - radius * angle.cos(), y: center.y + radius * angle.sin() };
            return Ok(Polygon(angles.map(corner).collect()));
        }
        _ => (SqlState::PROGRAM_LIMIT_EXCEEDED, "too many points requested"),
    };
    Err(Error::new(state, message))
}
