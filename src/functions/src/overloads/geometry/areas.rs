//! Finds what boxes, paths and polygons contain, where they meet, and where they come closest.

use super::lines::{self, Nearest, closest_on_segment, is_on_segment, is_shorter, nearer, segments_meet};
use quiver_base::check_interrupts;
use quiver_types::geometry::tolerant::le;
use quiver_types::geometry::{Point, Polygon, Rectangle, Segment};

/// Some points, and whether the last is joined to the first.
type Outline<'a> = (&'a [Point], bool);

pub(super) fn edges(points: &[Point], is_closed: bool) -> impl Iterator<Item = Segment> + '_ {
    let closing =
        points.last().zip(points.first()).filter(|_| is_closed).map(|(last, first)| Segment(*last, *first));
    closing.into_iter().chain(points.windows(2).map(|pair| Segment(pair[0], pair[1])))
}

/// The edges of one outline, for a loop over those of another. They end early if the statement is cancelled, which then fails.
fn outer_edges(points: &[Point], is_closed: bool) -> impl Iterator<Item = Segment> + '_ {
    edges(points, is_closed).take_while(|_| check_interrupts().is_ok())
}

fn shortest(distances: impl Iterator<Item = f64>) -> Option<f64> {
    distances.reduce(|best, next| if is_shorter(next, best) { next } else { best })
}

pub(super) fn is_in_box(point: Point, area: &Rectangle) -> bool {
    (area.low.x..=area.high.x).contains(&point.x) && (area.low.y..=area.high.y).contains(&point.y)
}

pub(super) fn contains_box(outer: &Rectangle, inner: &Rectangle) -> bool {
    let is_below = |a: Point, b: Point| le(a.x, b.x) && le(a.y, b.y);
    is_below(outer.low, inner.low) && is_below(inner.high, outer.high)
}

pub(super) fn boxes_overlap(one: &Rectangle, other: &Rectangle) -> bool {
    let is_below = |a: Point, b: Point| le(a.x, b.x) && le(a.y, b.y);
    is_below(one.low, other.high) && is_below(other.low, one.high)
}

pub(super) fn segment_meets_box(segment: &Segment, area: &Rectangle) -> bool {
    is_in_box(segment.0, area)
        || is_in_box(segment.1, area)
        || edges(&area.corners(), true).any(|edge| segments_meet(&edge, segment).is_some())
}

/// The best of what `closest` finds on the edges of a box.
fn on_edges(area: &Rectangle, closest: impl Fn(&Segment) -> Nearest) -> Nearest {
    let [low, upper_left, high, lower_right] = area.corners();
    let others = [Segment(high, upper_left), Segment(low, lower_right), Segment(high, lower_right)];
    others.iter().map(&closest).fold(closest(&Segment(low, upper_left)), nearer)
}

pub(super) fn closest_in_box(area: &Rectangle, point: Point) -> Nearest {
    if is_in_box(point, area) { (point, 0.0) } else { on_edges(area, |edge| closest_on_segment(edge, point)) }
}

/// The point of a box that is closest to a segment. If they meet, it is the segment's point that is closest to the box's center.
pub(super) fn closest_to_segment(area: &Rectangle, segment: &Segment) -> Nearest {
    match segment_meets_box(segment, area) {
        true => (closest_on_segment(segment, area.diagonal().center()).0, 0.0),
        false => on_edges(area, |edge| lines::closest_to_segment(edge, segment)),
    }
}

/// Whether a point is on the outline of a polygon, or the outline winds around it.
pub(super) fn contains_point(corners: &[Point], point: Point) -> bool {
    let mut turns = 0;
    for edge @ Segment(from, to) in edges(corners, true) {
        let side = (to.x - from.x) * (point.y - from.y) - (point.x - from.x) * (to.y - from.y);
        if le(side.abs(), 0.0) && is_on_segment(point, &edge) {
            return true;
        }
        turns += i32::from(from.y <= point.y && point.y < to.y && side > 0.0);
        turns -= i32::from(to.y <= point.y && point.y < from.y && side < 0.0);
    }
    turns != 0
}

/// The outline of `outer` cuts each edge of `inner` into pieces, each of which is wholly inside or outside. Their middles decide.
pub(super) fn contains_polygon(outer: &Polygon, inner: &Polygon) -> bool {
    let is_inside = |edge: Segment| {
        let crossings = edges(&outer.0, true).filter_map(|other| segments_meet(&edge, &other));
        let touched = outer.0.iter().copied().filter(|corner| is_on_segment(*corner, &edge));
        let mut cuts: Vec<Point> = crossings.chain(touched).chain([edge.0, edge.1]).collect();
        cuts.sort_by(|a, b| a.distance(edge.0).total_cmp(&b.distance(edge.0)));
        contains_point(&outer.0, edge.0)
            && outer_edges(&cuts, false).all(|piece| contains_point(&outer.0, piece.center()))
    };
    contains_box(&outer.bounds(), &inner.bounds()) && outer_edges(&inner.0, true).all(is_inside)
}

pub(super) fn outlines_meet(one: Outline<'_>, other: Outline<'_>) -> bool {
    outer_edges(one.0, one.1).any(|a| edges(other.0, other.1).any(|b| segments_meet(&a, &b).is_some()))
}

pub(super) fn polygons_overlap(one: &Polygon, other: &Polygon) -> bool {
    boxes_overlap(&one.bounds(), &other.bounds())
        && (outlines_meet((&one.0, true), (&other.0, true))
            || contains_point(&other.0, one.0[0])
            || contains_point(&one.0, other.0[0]))
}

/// Whether two polygons have the same corners, from any start and in either direction.
pub(super) fn are_same(Polygon(one): &Polygon, Polygon(other): &Polygon) -> bool {
    let count = one.len();
    let matches =
        |start: usize, step: usize| (0..count).all(|at| one[at].is_same(other[(start + at * step) % count]));
    let mut starts = (0..count).take_while(|_| check_interrupts().is_ok());
    count == other.len() && starts.any(|start| matches(start, 1) || matches(start, count - 1))
}

pub(super) fn to_outline(points: &[Point], is_closed: bool, point: Point) -> f64 {
    shortest(edges(points, is_closed).map(|edge| closest_on_segment(&edge, point).1)).unwrap_or(0.0)
}

pub(super) fn to_polygon(polygon: &Polygon, point: Point) -> f64 {
    if contains_point(&polygon.0, point) { 0.0 } else { to_outline(&polygon.0, true, point) }
}

/// `None` if an outline has no edge.
pub(super) fn between_outlines(one: Outline<'_>, other: Outline<'_>) -> Option<f64> {
    let to_other = |a: Segment| edges(other.0, other.1).map(move |b| lines::closest_to_segment(&a, &b).1);
    shortest(outer_edges(one.0, one.1).flat_map(to_other))
}
