//! The operators and functions of the geometric types.
//!
//! | file | job |
//! |---|---|
//! | `lines.rs` | Where points, segments and lines meet, and where they come closest |
//! | `areas.rs` | The same for boxes, paths, polygons and circles |
//! | `motion.rs` | Translation, rotation and scaling |

mod areas;
mod lines;
mod motion;

use super::values::{binary, unary};
use crate::Function;
use areas::{closest_in_box, contains_point, contains_polygon, edges};
use lines::{closest_on_line, closest_on_segment, crossing, segment_meets_line, segments_meet};
use quiver_base::SqlType::{self, Bool, Float8, Geometry, Int4};
use quiver_base::{Error, Result, SqlState};
use quiver_types::geometry::tolerant::{eq, le, lt, ne};
use quiver_types::geometry::{
    CASTS, Circle, Figure, Line, Path, Point, Polygon, Rectangle, Segment, converted, polygon_in,
};
use std::f64::consts::PI;

/// A type of the results of geometric functions.
trait Typed: super::values::Value + 'static {
    fn ty() -> SqlType;
}

macro_rules! typed {
    ($($rust:ty => $sql:expr),*) => {$(
        impl Typed for $rust {
            fn ty() -> SqlType {
                $sql
            }
        }
    )*};
}

typed!(bool => Bool, f64 => Float8, i64 => Int4, Point => Geometry(Point::SHAPE), Segment => Geometry(Segment::SHAPE));
typed!(Line => Geometry(Line::SHAPE), Rectangle => Geometry(Rectangle::SHAPE), Path => Geometry(Path::SHAPE));
typed!(Polygon => Geometry(Polygon::SHAPE), Circle => Geometry(Circle::SHAPE));

impl<T: Typed> Typed for Option<T> {
    fn ty() -> SqlType {
        T::ty()
    }
}

fn one<A: Typed, R: Typed>(name: &'static str, body: impl Fn(&A) -> R + Send + Sync + 'static) -> Function {
    unary(name, [&A::ty(), &R::ty()], move |a| Ok(body(a)))
}

fn two<A: Typed, B: Typed, R: Typed>(
    name: &'static str,
    body: impl Fn(&A, &B) -> R + Send + Sync + 'static,
) -> Function {
    fallible(name, move |a, b| Ok(body(a, b)))
}

fn fallible<A: Typed, B: Typed, R: Typed>(
    name: &'static str,
    body: impl Fn(&A, &B) -> Result<R> + Send + Sync + 'static,
) -> Function {
    binary(name, [&A::ty(), &B::ty(), &R::ty()], body)
}

/// An operator, and its commutator with the operands the other way round.
fn commuted<A: Typed, B: Typed, R: Typed>(
    [name, other]: [&'static str; 2],
    body: fn(&A, &B) -> R,
) -> [Function; 2] {
    [two(name, body), two(other, move |b: &B, a: &A| body(a, b))]
}

pub(super) fn functions() -> Vec<Function> {
    let casts = CASTS.map(|(from, to)| {
        unary(to.name(), [&Geometry(from), &Geometry(to)], move |bytes: &Vec<u8>| converted(from, to, bytes))
    });
    let lists = [
        constructors(),
        measures(),
        directions(),
        containment(),
        distances(),
        intersections(),
        comparisons(),
    ];
    lists.into_iter().flatten().chain(casts).chain(motion::operators()).collect()
}

fn constructors() -> Vec<Function> {
    let line = |a: &Point, b: &Point| match a.is_same(*b) {
        true => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "invalid line specification: must be two distinct points",
        )),
        false => Ok(Segment(*a, *b).line()),
    };
    let joined = |a: &Path, b: &Path| {
        (!a.is_closed && !b.is_closed)
            .then(|| Path { is_closed: false, points: [&a.points[..], &b.points].concat() })
    };
    vec![
        two("point", |x: &f64, y: &f64| Point { x: *x, y: *y }),
        two("lseg", |a: &Point, b: &Point| Segment(*a, *b)),
        fallible("line", line),
        two("box", |a: &Point, b: &Point| Rectangle::new(*a, *b)),
        two("bound_box", |a: &Rectangle, b: &Rectangle| a.joined(*b)),
        two("circle", |center: &Point, radius: &f64| Circle { center: *center, radius: *radius }),
        fallible("polygon", |corners: &i64, circle: &Circle| polygon_in(*corners, circle)),
        one("pclose", |path: &Path| Path { is_closed: true, ..path.clone() }),
        one("popen", |path: &Path| Path { is_closed: false, ..path.clone() }),
        two("+", joined),
    ]
}

fn box_area(it: &Rectangle) -> f64 {
    (it.high.x - it.low.x) * (it.high.y - it.low.y)
}

fn circle_area(it: &Circle) -> f64 {
    it.radius * it.radius * PI
}

fn measures() -> Vec<Function> {
    let enclosed = |path: &Path| {
        let doubled = edges(&path.points, true).fold(0.0, |sum, Segment(a, b)| sum + a.x * b.y - a.y * b.x);
        path.is_closed.then_some(doubled.abs() / 2.0)
    };
    vec![
        one("area", box_area),
        one("area", circle_area),
        one("area", enclosed),
        one("center", |it: &Rectangle| it.diagonal().center()),
        one("center", |it: &Circle| it.center),
        one("diagonal", Rectangle::diagonal),
        one("diameter", |it: &Circle| 2.0 * it.radius),
        one("radius", |it: &Circle| it.radius),
        one("height", |it: &Rectangle| it.high.y - it.low.y),
        one("width", |it: &Rectangle| it.high.x - it.low.x),
        one("length", Segment::length),
        one("length", |it: &Path| edges(&it.points, it.is_closed).fold(0.0, |sum, edge| sum + edge.length())),
        one("npoints", |it: &Path| it.points.len() as i64),
        one("npoints", |it: &Polygon| it.0.len() as i64),
        one("isclosed", |it: &Path| it.is_closed),
        one("isopen", |it: &Path| !it.is_closed),
        two("slope", |a: &Point, b: &Point| a.slope(*b)),
        two("subscript", |it: &Point, at: &i64| {
            usize::try_from(*at).ok().and_then(|at| [it.x, it.y].get(at).copied())
        }),
        two("subscript", |it: &Segment, at: &i64| {
            usize::try_from(*at).ok().and_then(|at| [it.0, it.1].get(at).copied())
        }),
        two("subscript", |it: &Rectangle, at: &i64| {
            usize::try_from(*at).ok().and_then(|at| [it.high, it.low].get(at).copied())
        }),
    ]
}

fn directions() -> Vec<Function> {
    let mut all = vec![
        one("ishorizontal", |it: &Segment| eq(it.0.y, it.1.y)),
        one("isvertical", |it: &Segment| eq(it.0.x, it.1.x)),
        one("ishorizontal", |it: &Line| eq(it.a, 0.0)),
        one("isvertical", |it: &Line| eq(it.b, 0.0)),
    ];
    all.extend(["?-", "ishorizontal"].map(|name| two(name, |a: &Point, b: &Point| eq(a.y, b.y))));
    all.extend(["?|", "isvertical"].map(|name| two(name, |a: &Point, b: &Point| eq(a.x, b.x))));
    for name in ["?||", "isparallel"] {
        all.push(two(name, |a: &Segment, b: &Segment| eq(a.0.slope(a.1), b.0.slope(b.1))));
        all.push(two(name, |a: &Line, b: &Line| crossing(a, b).is_none()));
    }
    for name in ["?-|", "isperp"] {
        all.push(two(name, |a: &Segment, b: &Segment| eq(a.0.slope(a.1), lines::normal_slope(&b.line()))));
        all.push(two(name, lines::are_perpendicular));
    }
    all
}

/// The operators that tell how the bounding boxes of two figures lie. `[less, at_most]` compare coordinates.
fn positions<F: Typed>(
    bounds: fn(&F) -> Rectangle,
    [less, at_most]: [fn(f64, f64) -> bool; 2],
) -> Vec<Function> {
    let test = |name, test: fn(Rectangle, Rectangle) -> (f64, f64), holds: fn(f64, f64) -> bool| {
        two(name, move |a: &F, b: &F| {
            let (left, right) = test(bounds(a), bounds(b));
            holds(left, right)
        })
    };
    vec![
        test("<<", |a, b| (a.high.x, b.low.x), less),
        test(">>", |a, b| (b.high.x, a.low.x), less),
        test("<<|", |a, b| (a.high.y, b.low.y), less),
        test("|>>", |a, b| (b.high.y, a.low.y), less),
        test("&<", |a, b| (a.high.x, b.high.x), at_most),
        test("&>", |a, b| (b.low.x, a.low.x), at_most),
        test("&<|", |a, b| (a.high.y, b.high.y), at_most),
        test("|&>", |a, b| (b.low.y, a.low.y), at_most),
    ]
}

/// The comparisons of figures by a measure.
fn by_measure<F: Typed>(measure: fn(&F) -> f64, names: &[&'static str]) -> Vec<Function> {
    let compared = |name: &'static str| {
        let holds: fn(f64, f64) -> bool = match name {
            "=" => eq,
            "<>" => ne,
            "<" => lt,
            "<=" => le,
            ">" => |a, b| lt(b, a),
            _ => |a, b| le(b, a),
        };
        two(name, move |a: &F, b: &F| holds(measure(a), measure(b)))
    };
    names.iter().copied().map(compared).collect()
}

fn comparisons() -> Vec<Function> {
    let around = |Circle { center, radius }: &Circle| Rectangle {
        high: Point { x: center.x + radius, y: center.y + radius },
        low: Point { x: center.x - radius, y: center.y - radius },
    };
    let same_segments = |a: &Segment, b: &Segment| a.0.is_same(b.0) && a.1.is_same(b.1);
    let mut all = vec![
        two("~=", |a: &Point, b: &Point| a.is_same(*b)),
        two("<>", |a: &Point, b: &Point| !a.is_same(*b)),
        two("=", same_segments),
        two("<>", move |a: &Segment, b: &Segment| !same_segments(a, b)),
        two("=", lines::are_same),
        two("~=", move |a: &Rectangle, b: &Rectangle| same_segments(&a.diagonal(), &b.diagonal())),
        two("~=", areas::are_same),
        two("~=", |a: &Circle, b: &Circle| {
            (eq(a.radius, b.radius) || a.radius.is_nan() && b.radius.is_nan()) && a.center.is_same(b.center)
        }),
    ];
    all.extend(commuted(["<<", ">>"], |a: &Point, b: &Point| lt(a.x, b.x)));
    all.extend(commuted(["<<|", "|>>"], |a: &Point, b: &Point| lt(a.y, b.y)));
    all.extend(commuted(["<^", ">^"], |a: &Point, b: &Point| lt(a.y, b.y)));
    all.extend(commuted(["<^", ">^"], |a: &Rectangle, b: &Rectangle| le(a.high.y, b.low.y)));
    all.extend(positions(|it: &Rectangle| *it, [lt, le]));
    all.extend(positions(around, [lt, le]));
    all.extend(positions(Polygon::bounds, [|a, b| a < b, |a, b| a <= b]));
    all.extend(by_measure(box_area, &["=", "<", "<=", ">", ">="]));
    all.extend(by_measure(circle_area, &["=", "<>", "<", "<=", ">", ">="]));
    all.extend(by_measure(Segment::length, &["<", "<=", ">", ">="]));
    all.extend(by_measure(|it: &Path| it.points.len() as f64, &["=", "<", "<=", ">", ">="]));
    all
}

fn containment() -> Vec<Function> {
    const BOTH: [&str; 2] = ["@>", "<@"];
    let on_path = |path: &Path, point: &Point| match path.is_closed {
        true => contains_point(&path.points, *point),
        false => edges(&path.points, false).any(|edge| lines::is_on_segment(*point, &edge)),
    };
    let pairs = [
        commuted(BOTH, |it: &Rectangle, point: &Point| areas::is_in_box(*point, it)),
        commuted(BOTH, areas::contains_box),
        commuted(BOTH, |it: &Polygon, point: &Point| contains_point(&it.0, *point)),
        commuted(BOTH, contains_polygon),
        commuted(BOTH, on_path),
        commuted(BOTH, |it: &Circle, point: &Point| it.center.distance(*point) <= it.radius),
        commuted(BOTH, |a: &Circle, b: &Circle| le(a.center.distance(b.center), a.radius - b.radius)),
    ];
    let others = [
        two("<@", |point: &Point, line: &Line| lines::is_on_line(*point, line)),
        two("<@", |point: &Point, segment: &Segment| lines::is_on_segment(*point, segment)),
        two("<@", |it: &Segment, line: &Line| lines::is_on_line(it.0, line) && lines::is_on_line(it.1, line)),
        two("<@", |it: &Segment, area: &Rectangle| {
            areas::is_in_box(it.0, area) && areas::is_in_box(it.1, area)
        }),
    ];
    pairs.into_iter().flatten().chain(others).collect()
}

fn intersections() -> Vec<Function> {
    let common = |a: &Rectangle, b: &Rectangle| {
        let (high, low) = (Rectangle::new(a.high, b.high).low, Rectangle::new(a.low, b.low).high);
        areas::boxes_overlap(a, b).then_some(Rectangle { high, low })
    };
    vec![
        two("#", common),
        two("#", crossing),
        two("#", segments_meet),
        two("&&", areas::boxes_overlap),
        two("&&", areas::polygons_overlap),
        two("&&", |a: &Circle, b: &Circle| le(a.center.distance(b.center), a.radius + b.radius)),
        two("?#", areas::boxes_overlap),
        two("?#", |a: &Line, b: &Line| crossing(a, b).is_some()),
        two("?#", |a: &Segment, b: &Segment| segments_meet(a, b).is_some()),
        two("?#", |a: &Segment, b: &Line| segment_meets_line(a, b).is_some()),
        two("?#", |a: &Line, b: &Rectangle| {
            edges(&b.corners(), true).any(|edge| segment_meets_line(&edge, a).is_some())
        }),
        two("?#", areas::segment_meets_box),
        two("?#", |a: &Path, b: &Path| {
            areas::outlines_meet((&a.points, a.is_closed), (&b.points, b.is_closed))
        }),
    ]
}

fn distances() -> Vec<Function> {
    const BOTH: [&str; 2] = ["<->"; 2];
    /// The distance between a figure and a circle, given that to the circle's center. NaN stays.
    fn beyond(distance: f64, radius: f64) -> f64 {
        if distance - radius < 0.0 { 0.0 } else { distance - radius }
    }
    fn found((point, distance): (Point, f64)) -> Option<Point> {
        (!distance.is_nan()).then_some(point)
    }
    let pairs = [
        commuted(BOTH, |point: &Point, line: &Line| closest_on_line(line, *point).1),
        commuted(BOTH, |point: &Point, segment: &Segment| closest_on_segment(segment, *point).1),
        commuted(BOTH, |point: &Point, area: &Rectangle| closest_in_box(area, *point).1),
        commuted(BOTH, |point: &Point, path: &Path| areas::to_outline(&path.points, path.is_closed, *point)),
        commuted(BOTH, |point: &Point, polygon: &Polygon| areas::to_polygon(polygon, *point)),
        commuted(BOTH, |point: &Point, circle: &Circle| {
            beyond(circle.center.distance(*point), circle.radius)
        }),
        commuted(BOTH, |segment: &Segment, line: &Line| lines::closest_to_line(segment, line).1),
        commuted(BOTH, |segment: &Segment, area: &Rectangle| areas::closest_to_segment(area, segment).1),
        commuted(BOTH, |circle: &Circle, polygon: &Polygon| {
            beyond(areas::to_polygon(polygon, circle.center), circle.radius)
        }),
    ];
    let between_paths =
        |a: &Path, b: &Path| areas::between_outlines((&a.points, a.is_closed), (&b.points, b.is_closed));
    let others = [
        two("<->", |a: &Point, b: &Point| a.distance(*b)),
        two("<->", lines::between_lines),
        two("<->", |a: &Segment, b: &Segment| lines::closest_to_segment(a, b).1),
        two("<->", |a: &Rectangle, b: &Rectangle| a.diagonal().center().distance(b.diagonal().center())),
        two("<->", between_paths),
        two("<->", |a: &Polygon, b: &Polygon| match areas::polygons_overlap(a, b) {
            true => Some(0.0),
            false => areas::between_outlines((&a.0, true), (&b.0, true)),
        }),
        two("<->", |a: &Circle, b: &Circle| beyond(a.center.distance(b.center), a.radius + b.radius)),
        two("##", |point: &Point, line: &Line| found(closest_on_line(line, *point))),
        two("##", |point: &Point, segment: &Segment| found(closest_on_segment(segment, *point))),
        two("##", |point: &Point, area: &Rectangle| found(closest_in_box(area, *point))),
        two("##", |segment: &Segment, area: &Rectangle| found(areas::closest_to_segment(area, segment))),
        two("##", |a: &Segment, b: &Segment| {
            found(lines::closest_to_segment(b, a)).filter(|_| a.0.slope(a.1) != b.0.slope(b.1))
        }),
        two("##", |line: &Line, segment: &Segment| {
            found(lines::closest_to_line(segment, line))
                .filter(|_| segment.0.slope(segment.1) != lines::slope(line))
        }),
    ];
    pairs.into_iter().flatten().chain(others).collect()
}
