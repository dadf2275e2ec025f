//! Moves a figure by a point: `+` and `-` translate it, and `*` and `/` scale and rotate it as the product of complex numbers does.

use super::fallible;
use crate::Function;
use quiver_base::{Error, Result, SqlState};
use quiver_types::geometry::{Circle, Path, Point, Rectangle};

type Motion = fn(Point, Point) -> Result<Point>;

fn out_of_range(what: &str) -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {what}"))
}

fn sum(a: f64, b: f64) -> Result<f64> {
    let overflows = (a + b).is_infinite() && a.is_finite() && b.is_finite();
    if overflows { Err(out_of_range("overflow")) } else { Ok(a + b) }
}

fn product(a: f64, b: f64) -> Result<f64> {
    match a * b {
        result if result.is_infinite() && a.is_finite() && b.is_finite() => Err(out_of_range("overflow")),
        0.0 if a != 0.0 && b != 0.0 => Err(out_of_range("underflow")),
        result => Ok(result),
    }
}

fn quotient(a: f64, b: f64) -> Result<f64> {
    match a / b {
        _ if b == 0.0 && !a.is_nan() => Err(Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")),
        result if result.is_infinite() && a.is_finite() => Err(out_of_range("overflow")),
        0.0 if a != 0.0 && b.is_finite() => Err(out_of_range("underflow")),
        result => Ok(result),
    }
}

fn multiplied(a: Point, b: Point) -> Result<Point> {
    let x = sum(product(a.x, b.x)?, -product(a.y, b.y)?)?;
    Ok(Point { x, y: sum(product(a.x, b.y)?, product(a.y, b.x)?)? })
}

fn divided(a: Point, b: Point) -> Result<Point> {
    let norm = sum(product(b.x, b.x)?, product(b.y, b.y)?)?;
    let Point { x, y } = multiplied(a, Point { x: b.x, y: -b.y })?;
    Ok(Point { x: quotient(x, norm)?, y: quotient(y, norm)? })
}

pub(super) fn operators() -> impl Iterator<Item = Function> {
    let motions: [(&'static str, Motion); 4] = [
        ("+", |a, b| Ok(Point { x: sum(a.x, b.x)?, y: sum(a.y, b.y)? })),
        ("-", |a, b| Ok(Point { x: sum(a.x, -b.x)?, y: sum(a.y, -b.y)? })),
        ("*", multiplied),
        ("/", divided),
    ];
    motions.into_iter().flat_map(|(name, moved)| {
        [
            fallible(name, move |it: &Point, by: &Point| moved(*it, *by)),
            fallible(name, move |it: &Rectangle, by: &Point| {
                Ok(Rectangle::new(moved(it.high, *by)?, moved(it.low, *by)?))
            }),
            fallible(name, move |it: &Path, by: &Point| {
                let points = it.points.iter().map(|point| moved(*point, *by)).collect::<Result<_>>()?;
                Ok(Path { is_closed: it.is_closed, points })
            }),
            fallible(name, move |it: &Circle, by: &Point| {
                let radius = match name {
                    "*" => product(it.radius, by.x.hypot(by.y))?,
                    "/" => quotient(it.radius, by.x.hypot(by.y))?,
                    _ => it.radius,
                };
                Ok(Circle { center: moved(it.center, *by)?, radius })
            }),
        ]
    })
}
