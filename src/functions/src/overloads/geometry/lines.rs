//! Finds where points, segments and lines meet, and where they come closest.

use quiver_types::geometry::tolerant::eq;
use quiver_types::geometry::{Line, Point, Segment};

/// A point of one figure, and its distance from another.
pub(super) type Nearest = (Point, f64);

fn is_zero(value: f64) -> bool {
    eq(value, 0.0)
}

/// Whether a distance is shorter than another. NaN is longer than any number.
pub(super) fn is_shorter(distance: f64, other: f64) -> bool {
    distance < other || other.is_nan() && !distance.is_nan()
}

/// The nearer of two candidates, or the first if they are equally near.
pub(super) fn nearer(first: Nearest, second: Nearest) -> Nearest {
    if is_shorter(second.1, first.1) { second } else { first }
}

pub(super) fn slope(line: &Line) -> f64 {
    match (is_zero(line.a), is_zero(line.b)) {
        (true, _) => 0.0,
        (_, true) => f64::INFINITY,
        _ => line.a / -line.b,
    }
}

/// The slope of the lines that are perpendicular to one.
pub(super) fn normal_slope(line: &Line) -> f64 {
    match (is_zero(line.a), is_zero(line.b)) {
        (true, _) => f64::INFINITY,
        (_, true) => 0.0,
        _ => line.b / line.a,
    }
}

pub(super) fn are_perpendicular(one: &Line, other: &Line) -> bool {
    let sides = [(one.a, other.b), (other.a, one.b), (one.b, other.a), (other.b, one.a)];
    match sides.into_iter().find(|(coefficient, _)| is_zero(*coefficient)) {
        Some((_, opposite)) => is_zero(opposite),
        None => eq(one.a * other.a / (one.b * other.b), -1.0),
    }
}

/// The factor by which the coefficients of `one` are those of `other`, if the lines are the same.
fn ratio(one: &Line, other: &Line) -> f64 {
    let pairs = [(one.a, other.a), (one.b, other.b), (one.c, other.c)];
    pairs.into_iter().find(|(_, divisor)| !is_zero(*divisor)).map_or(1.0, |(value, divisor)| value / divisor)
}

pub(super) fn are_same(one: &Line, other: &Line) -> bool {
    let pairs = [(one.a, other.a), (one.b, other.b), (one.c, other.c)];
    if pairs.iter().any(|(a, b)| a.is_nan() || b.is_nan()) {
        return pairs.iter().all(|(a, b)| a == b || a.is_nan() && b.is_nan());
    }
    pairs.iter().all(|(a, b)| eq(*a, ratio(one, other) * b))
}

pub(super) fn is_on_line(point: Point, line: &Line) -> bool {
    is_zero(line.a * point.x + line.b * point.y + line.c)
}

pub(super) fn is_on_segment(point: Point, segment: &Segment) -> bool {
    eq(point.distance(segment.0) + point.distance(segment.1), segment.length())
}

/// The point at which two lines cross, unless they are parallel.
pub(super) fn crossing(one: &Line, other: &Line) -> Option<Point> {
    let (one, other) = if is_zero(one.b) { (other, one) } else { (one, other) };
    if is_zero(one.b) || eq(other.a, one.a * (other.b / one.b)) {
        return None;
    }
    let x = (one.b * other.c - other.b * one.c) / (one.a * other.b - other.a * one.b);
    // Adding zero turns a negative zero into a positive one.
    Some(Point { x: x + 0.0, y: -(one.a * x + one.c) / one.b + 0.0 })
}

pub(super) fn segment_meets_line(segment: &Segment, line: &Line) -> Option<Point> {
    let point = crossing(&segment.line(), line).filter(|it| is_on_segment(*it, segment))?;
    // An end is more exact than the computed point.
    Some([segment.0, segment.1].into_iter().find(|end| end.is_same(point)).unwrap_or(point))
}

pub(super) fn segments_meet(one: &Segment, other: &Segment) -> Option<Point> {
    segment_meets_line(one, &other.line()).filter(|it| is_on_segment(*it, other))
}

pub(super) fn between_lines(one: &Line, other: &Line) -> f64 {
    match crossing(one, other) {
        Some(_) => 0.0,
        None => (one.c - ratio(one, other) * other.c).abs() / one.a.hypot(one.b),
    }
}

pub(super) fn closest_on_line(line: &Line, point: Point) -> Nearest {
    let foot = crossing(&Line::through(point, normal_slope(line)), line);
    foot.map_or((point, f64::NAN), |foot| (foot, foot.distance(point)))
}

pub(super) fn closest_on_segment(segment: &Segment, point: Point) -> Nearest {
    let (closest, _) = closest_to_line(segment, &Line::through(point, normal_slope(&segment.line())));
    (closest, closest.distance(point))
}

/// The point of a segment that is closest to a line.
pub(super) fn closest_to_line(segment: &Segment, line: &Line) -> Nearest {
    let end = |end: Point| (end, closest_on_line(line, end).1);
    segment_meets_line(segment, line)
        .map_or_else(|| nearer(end(segment.1), end(segment.0)), |point| (point, 0.0))
}

/// The point of a segment that is closest to another segment.
pub(super) fn closest_to_segment(segment: &Segment, other: &Segment) -> Nearest {
    if let Some(point) = segments_meet(segment, other) {
        return (point, 0.0);
    }
    let own_end = |end: Point| (end, closest_on_segment(other, end).1);
    let candidates = [closest_on_segment(segment, other.1), own_end(segment.0), own_end(segment.1)];
    candidates.into_iter().fold(closest_on_segment(segment, other.0), nearer)
}
