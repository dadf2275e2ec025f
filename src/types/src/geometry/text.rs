//! The text forms of the geometric types. On input, the parentheses around points and around the whole value are optional.

use super::figures::{Circle, Figure, Line, Path, Point, Polygon, Rectangle, Segment};
use quiver_base::{Error, Result, Shape, SqlState};

struct Reader<'a> {
    shape: Shape,
    text: &'a str,
    rest: &'a str,
    parse_number: fn(&str) -> Result<f64>,
}

impl Reader<'_> {
    fn invalid(&self) -> Error {
        let message = format!("invalid input syntax for type {}: \"{}\"", self.shape.name(), self.text);
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    }

    fn take(&mut self, mark: char) -> bool {
        self.rest.trim_ascii_start().strip_prefix(mark).inspect(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, mark: char) -> Result<()> {
        if self.take(mark) { Ok(()) } else { Err(self.invalid()) }
    }

    fn number(&mut self) -> Result<f64> {
        let rest = self.rest.trim_ascii_start();
        let is_part = |it: char| it.is_ascii_alphanumeric() || matches!(it, '+' | '-' | '.');
        let (number, after) = rest.split_at(rest.find(|it| !is_part(it)).unwrap_or(rest.len()));
        self.rest = after;
        (self.parse_number)(number).map_err(|error| match error.state() {
            SqlState::INVALID_TEXT_REPRESENTATION => self.invalid(),
            _ => error,
        })
    }

    fn point(&mut self) -> Result<Point> {
        let is_enclosed = self.take('(');
        let x = self.number()?;
        self.expect(',')?;
        let y = self.number()?;
        if is_enclosed { self.expect(')') } else { Ok(()) }.map(|()| Point { x, y })
    }

    /// Whether a parenthesis comes next that encloses more than the first point.
    fn take_outer_parenthesis(&mut self) -> bool {
        let Some(inside) = self.rest.trim_ascii_start().strip_prefix('(') else { return false };
        (inside.trim_ascii_start().starts_with('(') || !inside.contains('(')) && self.take('(')
    }

    /// A list of points, and whether it is in square brackets.
    fn points(&mut self) -> Result<(Vec<Point>, bool)> {
        let is_open = self.take('[');
        let end = if is_open { Some(']') } else { self.take_outer_parenthesis().then_some(')') };
        let mut points = vec![self.point()?];
        // The comma between two points in parentheses is optional for the shapes that have two.
        let is_pair = !matches!(self.shape, Shape::Path | Shape::Polygon);
        while self.take(',') || is_pair && self.rest.trim_ascii_start().starts_with('(') {
            points.push(self.point()?);
        }
        end.map_or(Ok(()), |end| self.expect(end)).map(|()| (points, is_open))
    }

    fn two_points(&mut self, may_be_open: bool) -> Result<Segment> {
        match self.points()? {
            (points, is_open) if points.len() == 2 && (may_be_open || !is_open) => {
                Ok(Segment(points[0], points[1]))
            }
            _ => Err(self.invalid()),
        }
    }

    fn line(&mut self) -> Result<Line> {
        let refused = |reason: &str| {
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("invalid line specification: {reason}"))
        };
        if !self.take('{') {
            let ends = self.two_points(true)?;
            return if ends.0.is_same(ends.1) {
                Err(refused("must be two distinct points"))
            } else {
                Ok(ends.line())
            };
        }
        let mut next = |end| self.number().and_then(|number| self.expect(end).map(|()| number));
        let line = Line { a: next(',')?, b: next(',')?, c: next('}')? };
        if line.has_direction() { Ok(line) } else { Err(refused("A and B cannot both be zero")) }
    }

    fn circle(&mut self) -> Result<Circle> {
        let is_doubled = self
            .rest
            .trim_ascii_start()
            .strip_prefix('(')
            .is_some_and(|it| it.trim_ascii_start().starts_with('('));
        let is_enclosed = self.take('<') || is_doubled && self.take('(');
        let center = self.point()?;
        self.take(',');
        let radius = self.number()?;
        let is_complete = !is_enclosed || self.take('>') || self.take(')');
        if is_complete && (radius >= 0.0 || radius.is_nan()) {
            Ok(Circle { center, radius })
        } else {
            Err(self.invalid())
        }
    }
}

/// Reads the text form, and returns the bytes to store. `parse_number` reads a coordinate.
pub(crate) fn parse(shape: Shape, text: &str, parse_number: fn(&str) -> Result<f64>) -> Result<Vec<u8>> {
    let mut reader = Reader { shape, text, rest: text, parse_number };
    let bytes = match shape {
        Shape::Point => reader.point()?.encode(),
        Shape::Lseg => reader.two_points(true)?.encode(),
        Shape::Line => reader.line()?.encode(),
        Shape::Box => {
            reader.two_points(false).map(|Segment(one, other)| Rectangle::new(one, other))?.encode()
        }
        Shape::Path => {
            reader.points().map(|(points, is_open)| Path { is_closed: !is_open, points })?.encode()
        }
        Shape::Polygon => match reader.points()? {
            (points, false) => Polygon(points).encode(),
            _ => return Err(reader.invalid()),
        },
        Shape::Circle => reader.circle()?.encode(),
    };
    if reader.rest.trim_ascii().is_empty() { Ok(bytes) } else { Err(reader.invalid()) }
}

/// Appends the text form of stored bytes. `put_number` writes a coordinate.
pub(crate) fn put_text(
    shape: Shape,
    bytes: &[u8],
    put_number: impl Fn(f64, &mut Vec<u8>),
    out: &mut Vec<u8>,
) -> Result<()> {
    let list = |open: &str, items: Vec<Vec<u8>>, close: &str| {
        [open.as_bytes(), &items.join(&b','), close.as_bytes()].concat()
    };
    let number = |value: f64| {
        let mut text = Vec::new();
        put_number(value, &mut text);
        text
    };
    let point = |it: &Point| list("(", vec![number(it.x), number(it.y)], ")");
    let points = |open, all: &[Point], close| list(open, all.iter().map(point).collect(), close);
    out.extend(match shape {
        Shape::Point => point(&Point::decode(bytes)?),
        Shape::Lseg => Segment::decode(bytes).map(|it| points("[", &[it.0, it.1], "]"))?,
        Shape::Line => Line::decode(bytes).map(|it| list("{", [it.a, it.b, it.c].map(number).into(), "}"))?,
        Shape::Box => Rectangle::decode(bytes).map(|it| points("", &[it.high, it.low], ""))?,
        Shape::Path => match Path::decode(bytes)? {
            Path { is_closed: true, points: all } => points("(", &all, ")"),
            Path { is_closed: false, points: all } => points("[", &all, "]"),
        },
        Shape::Polygon => points("(", &Polygon::decode(bytes)?.0, ")"),
        Shape::Circle => {
            Circle::decode(bytes).map(|it| list("<", vec![point(&it.center), number(it.radius)], ">"))?
        }
    });
    Ok(())
}
