//! The figures of the plane, their stored bytes, and the measures that casts and operators share.

use crate::nan::canonical_float8;
use quiver_base::{Error, Result, Shape, SqlState};

/// PostgreSQL's geometric operators take numbers that differ by at most a millionth for equal.
pub mod tolerant {
    const EPSILON: f64 = 1e-6;

    /// `a = b`.
    pub fn eq(a: f64, b: f64) -> bool {
        a == b || (a - b).abs() <= EPSILON
    }

    /// `a <> b`, which is false for NaN.
    pub fn ne(a: f64, b: f64) -> bool {
        a != b && (a - b).abs() > EPSILON
    }

    /// `a < b`.
    pub fn lt(a: f64, b: f64) -> bool {
        a + EPSILON < b
    }

    /// `a <= b`.
    pub fn le(a: f64, b: f64) -> bool {
        a <= b + EPSILON
    }
}

/// A `point`.
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs)] // the coordinates
pub struct Point {
    pub x: f64,
    pub y: f64,
}

/// An `lseg`, by its ends.
#[derive(Clone, Copy, Debug)]
pub struct Segment(pub Point, pub Point);

/// A `line`, whose points satisfy `a * x + b * y + c = 0`.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)] // the coefficients
pub struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

/// A `box`.
#[derive(Clone, Copy, Debug)]
pub struct Rectangle {
    /// The upper right corner.
    pub high: Point,
    /// The lower left corner.
    pub low: Point,
}

/// A `path`, which has at least one point.
#[derive(Clone, Debug)]
pub struct Path {
    /// Whether the last point is joined to the first.
    pub is_closed: bool,
    /// The points in their order.
    pub points: Vec<Point>,
}

/// A `polygon`, by its corners. It has at least one.
#[derive(Clone, Debug)]
pub struct Polygon(pub Vec<Point>);

/// A `circle`.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)] // PostgreSQL's words
pub struct Circle {
    pub center: Point,
    pub radius: f64,
}

/// A value of a geometric type.
pub trait Figure: Sized {
    /// Its type.
    const SHAPE: Shape;

    /// Its stored bytes.
    fn encode(&self) -> Vec<u8>;

    /// Reads stored bytes; 22P03 if they are not those of such a figure.
    fn decode(bytes: &[u8]) -> Result<Self>;
}

fn malformed(shape: Shape) -> Error {
    Error::new(
        SqlState::INVALID_BINARY_REPRESENTATION,
        format!("invalid external \"{}\" value", shape.name()),
    )
}

fn bytes_of(numbers: impl IntoIterator<Item = f64>) -> Vec<u8> {
    numbers.into_iter().flat_map(|it| canonical_float8(it).to_be_bytes()).collect()
}

fn numbers<const N: usize>(bytes: &[u8], shape: Shape) -> Result<[f64; N]> {
    let (words, []) = bytes.as_chunks::<8>() else { return Err(malformed(shape)) };
    Ok(<[[u8; 8]; N]>::try_from(words).map_err(|_| malformed(shape))?.map(f64::from_be_bytes))
}

fn counted_bytes(points: &[Point]) -> Vec<u8> {
    let count = (points.len() as u32).to_be_bytes();
    count.into_iter().chain(bytes_of(points.iter().flat_map(|it| [it.x, it.y]))).collect()
}

fn counted_points(bytes: &[u8], shape: Shape) -> Result<Vec<Point>> {
    match bytes.split_first_chunk() {
        Some((count, rest)) if !rest.is_empty() && u32::from_be_bytes(*count) as usize * 16 == rest.len() => {
            rest.chunks(16).map(Point::decode).collect()
        }
        _ => Err(malformed(shape)),
    }
}

impl Figure for Point {
    const SHAPE: Shape = Shape::Point;

    fn encode(&self) -> Vec<u8> {
        bytes_of([self.x, self.y])
    }

    fn decode(bytes: &[u8]) -> Result<Point> {
        numbers(bytes, Self::SHAPE).map(|[x, y]| Point { x, y })
    }
}

impl Figure for Segment {
    const SHAPE: Shape = Shape::Lseg;

    fn encode(&self) -> Vec<u8> {
        bytes_of([self.0.x, self.0.y, self.1.x, self.1.y])
    }

    fn decode(bytes: &[u8]) -> Result<Segment> {
        numbers(bytes, Self::SHAPE).map(|[x, y, x2, y2]| Segment(Point { x, y }, Point { x: x2, y: y2 }))
    }
}

impl Figure for Line {
    const SHAPE: Shape = Shape::Line;

    fn encode(&self) -> Vec<u8> {
        bytes_of([self.a, self.b, self.c])
    }

    fn decode(bytes: &[u8]) -> Result<Line> {
        numbers(bytes, Self::SHAPE).map(|[a, b, c]| Line { a, b, c })
    }
}

impl Figure for Rectangle {
    const SHAPE: Shape = Shape::Box;

    fn encode(&self) -> Vec<u8> {
        Segment(self.high, self.low).encode()
    }

    fn decode(bytes: &[u8]) -> Result<Rectangle> {
        numbers(bytes, Self::SHAPE)
            .map(|[x, y, x2, y2]| Rectangle::new(Point { x, y }, Point { x: x2, y: y2 }))
    }
}

impl Figure for Path {
    const SHAPE: Shape = Shape::Path;

    fn encode(&self) -> Vec<u8> {
        [vec![u8::from(self.is_closed)], counted_bytes(&self.points)].concat()
    }

    fn decode(bytes: &[u8]) -> Result<Path> {
        let (flag, rest) = bytes.split_first().ok_or_else(|| malformed(Self::SHAPE))?;
        Ok(Path { is_closed: *flag != 0, points: counted_points(rest, Self::SHAPE)? })
    }
}

impl Figure for Polygon {
    const SHAPE: Shape = Shape::Polygon;

    fn encode(&self) -> Vec<u8> {
        counted_bytes(&self.0)
    }

    fn decode(bytes: &[u8]) -> Result<Polygon> {
        counted_points(bytes, Self::SHAPE).map(Polygon)
    }
}

impl Figure for Circle {
    const SHAPE: Shape = Shape::Circle;

    fn encode(&self) -> Vec<u8> {
        bytes_of([self.center.x, self.center.y, self.radius])
    }

    fn decode(bytes: &[u8]) -> Result<Circle> {
        numbers(bytes, Self::SHAPE).map(|[x, y, radius]| Circle { center: Point { x, y }, radius })
    }
}

/// Checks the binary form that a client has sent, and returns the bytes to store.
pub fn receive(shape: Shape, bytes: &[u8]) -> Result<Vec<u8>> {
    fn checked<F: Figure>(bytes: &[u8], is_valid: fn(&F) -> bool) -> Result<Vec<u8>> {
        Some(F::decode(bytes)?).filter(is_valid).map(|it| it.encode()).ok_or_else(|| malformed(F::SHAPE))
    }
    match shape {
        Shape::Point => checked::<Point>(bytes, |_| true),
        Shape::Lseg => checked::<Segment>(bytes, |_| true),
        Shape::Line => checked(bytes, Line::has_direction),
        Shape::Box => checked::<Rectangle>(bytes, |_| true),
        Shape::Path => checked::<Path>(bytes, |_| true),
        Shape::Polygon => checked::<Polygon>(bytes, |_| true),
        Shape::Circle => checked::<Circle>(bytes, |it| it.radius >= 0.0 || it.radius.is_nan()),
    }
}

impl Point {
    /// The distance to another point.
    pub fn distance(self, other: Point) -> f64 {
        (self.x - other.x).hypot(self.y - other.y)
    }

    /// Whether two points are the same. Points with NaN must be so exactly.
    pub fn is_same(self, other: Point) -> bool {
        if [self.x, self.y, other.x, other.y].iter().any(|it| it.is_nan()) {
            let is_same = |a: f64, b: f64| a == b || a.is_nan() && b.is_nan();
            return is_same(self.x, other.x) && is_same(self.y, other.y);
        }
        tolerant::eq(self.x, other.x) && tolerant::eq(self.y, other.y)
    }

    /// The slope of the line to another point, which is infinite if that is vertical.
    pub fn slope(self, other: Point) -> f64 {
        match (tolerant::eq(self.x, other.x), tolerant::eq(self.y, other.y)) {
            (true, _) => f64::INFINITY,
            (_, true) => 0.0,
            _ => (self.y - other.y) / (self.x - other.x),
        }
    }
}

impl Segment {
    /// Its length.
    pub fn length(&self) -> f64 {
        self.0.distance(self.1)
    }

    /// The point half way between its ends.
    pub fn center(&self) -> Point {
        Point { x: (self.0.x + self.1.x) / 2.0, y: (self.0.y + self.1.y) / 2.0 }
    }

    /// The line through its ends.
    pub fn line(&self) -> Line {
        Line::through(self.0, self.0.slope(self.1))
    }
}

impl Line {
    /// The line with a slope through a point.
    pub fn through(point: Point, slope: f64) -> Line {
        match slope {
            _ if slope.is_infinite() => Line { a: -1.0, b: 0.0, c: point.x },
            0.0 => Line { a: 0.0, b: -1.0, c: point.y },
            // Adding zero turns a negative zero into a positive one.
            _ => Line { a: slope, b: -1.0, c: point.y - slope * point.x + 0.0 },
        }
    }

    pub(super) fn has_direction(&self) -> bool {
        !(tolerant::eq(self.a, 0.0) && tolerant::eq(self.b, 0.0))
    }
}

impl Rectangle {
    /// The box with two opposite corners. NaN counts as larger than any number.
    pub fn new(one: Point, other: Point) -> Rectangle {
        let sorted = |a: f64, b: f64| if a > b || a.is_nan() { (a, b) } else { (b, a) };
        let ((right, left), (top, bottom)) = (sorted(one.x, other.x), sorted(one.y, other.y));
        Rectangle { high: Point { x: right, y: top }, low: Point { x: left, y: bottom } }
    }

    /// The smallest box that also contains another.
    pub fn joined(self, other: Rectangle) -> Rectangle {
        Rectangle {
            high: Rectangle::new(self.high, other.high).high,
            low: Rectangle::new(self.low, other.low).low,
        }
    }

    /// The diagonal from its upper right corner.
    pub fn diagonal(&self) -> Segment {
        Segment(self.high, self.low)
    }

    /// Its corners, clockwise from the lower left one.
    pub fn corners(&self) -> [Point; 4] {
        let Rectangle { high, low } = *self;
        [low, Point { x: low.x, y: high.y }, high, Point { x: high.x, y: low.y }]
    }
}

impl Polygon {
    /// The smallest box that contains it.
    pub fn bounds(&self) -> Rectangle {
        let at = |point: &Point| Rectangle { high: *point, low: *point };
        self.0.iter().map(at).fold(at(&self.0[0]), Rectangle::joined)
    }
}
