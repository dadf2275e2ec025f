//! The type `jsonpath`: the syntax tree of an SQL/JSON path, its parser and its printer. A value is carried as its normalised
//! text. The crate `functions` evaluates paths.

mod lexer;
mod parser;
mod print;
#[cfg(test)]
mod tests;

use quiver_base::numeric::Numeric;
use quiver_base::{Error, Result, SqlState};

/// The most levels of a tree, so that code may recurse over it on any thread. A chain of `&&` or `||` is one level.
const DEPTH_MAX: usize = 200;
/// The most bytes of a path, both as it is written and in its normalised form.
const BYTES_MAX: usize = 1 << 20;

/// The normalised text of a path, which is also a valid input with the same meaning.
pub fn normalize(text: &str) -> Result<String> {
    let normalised = JsonPath::parse(text)?.to_string();
    if normalised.len() > BYTES_MAX { Err(too_long()) } else { Ok(normalised) }
}

fn too_long() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "jsonpath is too long")
        .with_detail(format!("A path can have at most {BYTES_MAX} bytes."))
}

/// A parsed path. It prints as its normalised text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonPath {
    /// Whether a document that lacks the expected structure is an error. Lax mode adapts the document instead.
    pub strict: bool,
    /// The whole expression.
    pub expr: Expr,
}

impl JsonPath {
    /// Parses a path. One that is too long fails with 54000, and one that is too deep with 54001.
    pub fn parse(text: &str) -> Result<JsonPath> {
        if text.len() > BYTES_MAX { Err(too_long()) } else { parser::parse(text) }
    }
}

/// An expression that yields a sequence of items: each item of the head passes through the steps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expr {
    /// The source of the items.
    pub head: Head,
    /// The accessors, filters and methods, in order.
    pub steps: Vec<Step>,
}

/// The beginning of an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Head {
    /// `$`, the document.
    Root,
    /// `@`, the item that the innermost filter tests.
    Current,
    /// `last`, the last index of the innermost array.
    Last,
    /// `$name`.
    Variable(String),
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A finite number.
    Number(Numeric),
    /// A string without its quotes and escapes.
    String(String),
    /// Unary `+`.
    Plus(Box<Expr>),
    /// Unary `-`.
    Minus(Box<Expr>),
    /// A binary operator with its operands.
    Arithmetic(Box<Expr>, Arithmetic, Box<Expr>),
    /// A predicate as a value, which is `null` if the predicate is unknown.
    Predicate(Box<Predicate>),
}

/// A condition that is true, false or unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Predicate {
    /// `&&` of two or more operands.
    And(Vec<Predicate>),
    /// `||` of two or more operands.
    Or(Vec<Predicate>),
    /// `!(…)`.
    Not(Box<Predicate>),
    /// `(…) is unknown`.
    IsUnknown(Box<Predicate>),
    /// `exists (…)`.
    Exists(Expr),
    /// A comparison of each item on the left with each item on the right.
    Compare(Expr, Comparison, Expr),
    /// `starts with`, whose right side is a string or a variable.
    StartsWith(Expr, Expr),
    /// `like_regex`.
    LikeRegex(Expr, Regex),
}

/// An accessor, a filter or a method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// `.key`.
    Key(String),
    /// `.*`.
    AnyKey,
    /// `[*]`.
    AnyElement,
    /// `[1, 2 to 3]`.
    Elements(Vec<Subscript>),
    /// `.**{first to last}`. The item itself is level 0, and [`Step::LAST_LEVEL`] stands for the keyword `last`.
    Descendants {
        /// The least level.
        first: u32,
        /// The greatest level.
        last: u32,
    },
    /// `? (…)`.
    Filter(Predicate),
    /// `.size()` and the like.
    Method(Method),
}

impl Step {
    /// The level of [`Step::Descendants`] that is written `last`.
    pub const LAST_LEVEL: u32 = u32::MAX;
}

/// One index, or a range of indexes with both ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscript {
    /// The first index.
    pub from: Expr,
    /// The last index of a range.
    pub to: Option<Expr>,
}

/// A method of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    /// The name of the item's type.
    Type,
    /// The number of an array's elements.
    Size,
    /// A number or a string as an approximate number.
    Double,
    /// The next integer upwards.
    Ceiling,
    /// The next integer downwards.
    Floor,
    /// The absolute value.
    Abs,
    /// An object's members, each as an object.
    KeyValue,
    /// A string as a date or a time, read by the template or else by ISO 8601.
    Datetime(Option<String>),
}

impl Method {
    /// The name before the parentheses.
    pub fn name(&self) -> &'static str {
        match self {
            Method::Type => "type",
            Method::Size => "size",
            Method::Double => "double",
            Method::Ceiling => "ceiling",
            Method::Floor => "floor",
            Method::Abs => "abs",
            Method::KeyValue => "keyvalue",
            Method::Datetime(_) => "datetime",
        }
    }
}

/// A binary operator of numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    /// `+`.
    Add,
    /// `-`.
    Subtract,
    /// `*`.
    Multiply,
    /// `/`.
    Divide,
    /// `%`.
    Remainder,
}

impl Arithmetic {
    /// The operator as it is written.
    pub fn symbol(self) -> &'static str {
        match self {
            Arithmetic::Add => "+",
            Arithmetic::Subtract => "-",
            Arithmetic::Multiply => "*",
            Arithmetic::Divide => "/",
            Arithmetic::Remainder => "%",
        }
    }

    fn precedence(self) -> Precedence {
        match self {
            Arithmetic::Add | Arithmetic::Subtract => Precedence::Sum,
            Arithmetic::Multiply | Arithmetic::Divide | Arithmetic::Remainder => Precedence::Product,
        }
    }
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `==`.
    Equal,
    /// `!=` or `<>`.
    NotEqual,
    /// `<`.
    Less,
    /// `<=`.
    LessOrEqual,
    /// `>`.
    Greater,
    /// `>=`.
    GreaterOrEqual,
}

/// The right side of `like_regex`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Regex {
    /// The regular expression.
    pub pattern: String,
    /// XQuery's flags, each once and in the order `ismxq`.
    pub flags: String,
}

impl Regex {
    /// The flags of PostgreSQL's regular expressions that mean the same.
    pub fn options(&self) -> String {
        let has = |flag| self.flags.contains(flag);
        let mode = match (has('q'), has('s'), has('m')) {
            (true, ..) => 'q',
            (_, false, false) => 'p',
            (_, false, true) => 'n',
            (_, true, false) => 's',
            (_, true, true) => 'w',
        };
        has('i').then_some('i').into_iter().chain([mode]).collect()
    }
}

/// How tightly an operator binds, from the loosest to the tightest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Primary,
}
