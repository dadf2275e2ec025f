//! Builds the tree of a path from its tokens.
//!
//! Operators and parentheses wait on an explicit stack, and only filters and subscripts recurse. The normalised text of a long
//! chain of `||` has a pair of parentheses for each operand, so parentheses must not count as depth.

use super::lexer::{Lexer, Token};
use super::{
    Arithmetic, BYTES_MAX, Comparison, DEPTH_MAX, Expr, Head, JsonPath, Method, Precedence, Predicate, Regex,
    Step, Subscript, too_long,
};
use crate::decode::parse_int;
use crate::regexp::{self, syntax::Options};
use quiver_base::numeric::Numeric;
use quiver_base::{Error, InterruptPace, Result, SqlState};

/// The most filters and subscripts within each other.
const NESTING_MAX: usize = 64;

pub(super) fn parse(text: &str) -> Result<JsonPath> {
    let mut lexer = Lexer::new(text);
    let token = lexer.next_token()?;
    if token == Token::End {
        let message = format!("invalid input syntax for type jsonpath: \"{text}\"");
        return Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
    }
    let pace = InterruptPace::default();
    let mut parser = Parser { lexer, token, filters: 0, subscripts: 0, digits: 0, misplaced: None, pace };
    let strict = parser.keyword("strict")?;
    if !strict {
        parser.keyword("lax")?;
    }
    let expr = parser.operand()?.node.into_expr();
    if parser.token != Token::End {
        return Err(parser.unexpected());
    }
    match parser.misplaced {
        Some(message) => Err(Error::new(SqlState::SYNTAX_ERROR, message)),
        None => Ok(JsonPath { strict, expr }),
    }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// The next token.
    token: Token<'a>,
    /// The filters and the subscripts around the next token.
    filters: usize,
    subscripts: usize,
    /// The digits of all numbers so far. An exponent makes a number far longer than its text.
    digits: usize,
    /// The message for the first misplaced `@` or `last`. Any other error takes precedence.
    misplaced: Option<&'static str>,
    pace: InterruptPace,
}

/// A finished part of the tree with its number of levels.
struct Operand {
    node: Node,
    depth: usize,
}

enum Node {
    Value(Expr),
    Predicate(Predicate),
}

/// An operator or a parenthesis that waits for its right side.
enum Waiting {
    Group(Group),
    Sign { is_minus: bool },
    Binary(Box<Operand>, Binary),
}

/// What an opening parenthesis belongs to.
#[derive(Clone, Copy)]
enum Group {
    Plain,
    Not,
    Exists,
    NotExists,
}

#[derive(Clone, Copy)]
enum Binary {
    Or,
    And,
    Compare(Comparison),
    Arithmetic(Arithmetic),
}

impl Operand {
    fn new(node: Node, depth: usize) -> Result<Operand> {
        if depth > DEPTH_MAX { Err(too_deep()) } else { Ok(Operand { node, depth }) }
    }

    fn value(head: Head, depth: usize) -> Result<Operand> {
        Operand::new(Node::Value(bare(head)), depth)
    }

    fn predicate(predicate: Predicate, depth: usize) -> Result<Operand> {
        Operand::new(Node::Predicate(predicate), depth)
    }
}

impl Node {
    fn into_expr(self) -> Expr {
        match self {
            Node::Value(expr) => expr,
            Node::Predicate(predicate) => bare(Head::Predicate(Box::new(predicate))),
        }
    }
}

impl Binary {
    fn of(token: &Token<'_>) -> Option<Binary> {
        let Token::Symbol(symbol) = token else { return None };
        Some(match *symbol {
            "||" => Binary::Or,
            "&&" => Binary::And,
            "==" => Binary::Compare(Comparison::Equal),
            "!=" | "<>" => Binary::Compare(Comparison::NotEqual),
            "<" => Binary::Compare(Comparison::Less),
            "<=" => Binary::Compare(Comparison::LessOrEqual),
            ">" => Binary::Compare(Comparison::Greater),
            ">=" => Binary::Compare(Comparison::GreaterOrEqual),
            "+" => Binary::Arithmetic(Arithmetic::Add),
            "-" => Binary::Arithmetic(Arithmetic::Subtract),
            "*" => Binary::Arithmetic(Arithmetic::Multiply),
            "/" => Binary::Arithmetic(Arithmetic::Divide),
            "%" => Binary::Arithmetic(Arithmetic::Remainder),
            _ => return None,
        })
    }

    fn precedence(self) -> Precedence {
        match self {
            Binary::Or => Precedence::Or,
            Binary::And => Precedence::And,
            Binary::Compare(_) => Precedence::Comparison,
            Binary::Arithmetic(operator) => operator.precedence(),
        }
    }
}

fn bare(head: Head) -> Expr {
    Expr { head, steps: Vec::new() }
}

fn too_deep() -> Error {
    Error::new(SqlState::STATEMENT_TOO_COMPLEX, "jsonpath is nested too deeply").with_detail(format!(
        "A path can have at most {DEPTH_MAX} levels of operators, and {NESTING_MAX} levels of filters and subscripts."
    ))
}

impl Parser<'_> {
    /// An expression or a predicate, up to the first token that cannot continue it.
    fn operand(&mut self) -> Result<Operand> {
        let mut waiting = Vec::new();
        loop {
            while let Some(prefix) = self.prefix()? {
                waiting.push(prefix);
            }
            let primary = self.primary()?;
            let mut operand = self.steps(primary)?;
            let operator = loop {
                if let Some(operator) = Binary::of(&self.token) {
                    break operator;
                }
                if self.is_keyword("starts") || self.is_keyword("like_regex") {
                    operand = self.reduce(&mut waiting, operand, Precedence::Comparison)?;
                    operand = self.string_test(operand)?;
                    continue;
                }
                operand = self.reduce(&mut waiting, operand, Precedence::Or)?;
                let Some(Waiting::Group(group)) = waiting.pop() else { return Ok(operand) };
                operand = self.close(group, operand)?;
            };
            let left = self.reduce(&mut waiting, operand, operator.precedence())?;
            if matches!(left.node, Node::Predicate(_)) != matches!(operator, Binary::And | Binary::Or) {
                return Err(self.unexpected());
            }
            self.advance()?;
            waiting.push(Waiting::Binary(Box::new(left), operator));
        }
    }

    /// A sign or an opening parenthesis.
    fn prefix(&mut self) -> Result<Option<Waiting>> {
        if let Token::Symbol(sign @ ("+" | "-")) = self.token {
            self.advance()?;
            return Ok(Some(Waiting::Sign { is_minus: sign == "-" }));
        }
        let group = match (self.symbol("!")?, self.keyword("exists")?) {
            (false, false) if self.token != Token::Symbol("(") => return Ok(None),
            (false, false) => Group::Plain,
            (true, false) => Group::Not,
            (false, true) => Group::Exists,
            (true, true) => Group::NotExists,
        };
        self.expect("(")?;
        Ok(Some(Waiting::Group(group)))
    }

    /// Applies the waiting operators that bind at least as tightly as `least`, back to the innermost parenthesis.
    fn reduce(&self, waiting: &mut Vec<Waiting>, mut right: Operand, least: Precedence) -> Result<Operand> {
        loop {
            right = match waiting.pop() {
                Some(Waiting::Sign { is_minus }) => self.signed(is_minus, right)?,
                Some(Waiting::Binary(left, operator)) if operator.precedence() >= least => {
                    self.binary(*left, operator, right)?
                }
                other => {
                    waiting.extend(other);
                    return Ok(right);
                }
            };
        }
    }

    fn signed(&self, is_minus: bool, operand: Operand) -> Result<Operand> {
        let expr = self.as_value(operand.node)?;
        match (&expr.head, is_minus) {
            (Head::Number(number), _) if expr.steps.is_empty() => {
                Operand::value(Head::Number(if is_minus { number.negated() } else { number.clone() }), 1)
            }
            (_, true) => Operand::value(Head::Minus(Box::new(expr)), operand.depth + 1),
            (_, false) => Operand::value(Head::Plus(Box::new(expr)), operand.depth + 1),
        }
    }

    fn binary(&self, left: Operand, operator: Binary, right: Operand) -> Result<Operand> {
        let (depth, chain_depth) = (left.depth.max(right.depth) + 1, left.depth.max(right.depth + 1));
        match (left.node, operator, right.node) {
            (Node::Value(left), Binary::Arithmetic(operator), Node::Value(right)) => {
                Operand::value(Head::Arithmetic(Box::new(left), operator, Box::new(right)), depth)
            }
            (Node::Value(left), Binary::Compare(operator), Node::Value(right)) => {
                Operand::predicate(Predicate::Compare(left, operator, right), depth)
            }
            (Node::Predicate(left), Binary::And | Binary::Or, Node::Predicate(right)) => {
                let (mut operands, depth) = match (left, operator) {
                    (Predicate::And(operands), Binary::And) | (Predicate::Or(operands), Binary::Or) => {
                        (operands, chain_depth)
                    }
                    (left, _) => (vec![left], depth),
                };
                operands.push(right);
                let chain = if matches!(operator, Binary::And) { Predicate::And } else { Predicate::Or };
                Operand::predicate(chain(operands), depth)
            }
            _ => Err(self.unexpected()),
        }
    }

    /// A closing parenthesis, and whatever may follow that kind of parenthesis.
    fn close(&mut self, group: Group, inner: Operand) -> Result<Operand> {
        let not = |predicate| Predicate::Not(Box::new(predicate));
        let (predicate, levels) = match group {
            Group::Not => (not(self.as_predicate(inner.node)?), 1),
            Group::Exists => (Predicate::Exists(self.as_value(inner.node)?), 1),
            Group::NotExists => (not(Predicate::Exists(self.as_value(inner.node)?)), 2),
            Group::Plain => {
                self.expect(")")?;
                if !self.is_keyword("is") {
                    return self.steps(inner);
                }
                let predicate = Predicate::IsUnknown(Box::new(self.as_predicate(inner.node)?));
                self.advance()?;
                self.expect_keyword("unknown")?;
                return Operand::predicate(predicate, inner.depth + 1);
            }
        };
        self.expect(")")?;
        Operand::predicate(predicate, inner.depth + levels)
    }

    /// `starts with …` or `like_regex …`.
    fn string_test(&mut self, left: Operand) -> Result<Operand> {
        let text = self.as_value(left.node)?;
        let predicate = if self.keyword("starts")? {
            self.expect_keyword("with")?;
            if !matches!(self.token, Token::String(_) | Token::Variable(_)) {
                return Err(self.unexpected());
            }
            Predicate::StartsWith(text, self.primary()?.node.into_expr())
        } else {
            self.advance()?;
            let pattern = self.string()?;
            let flags = if self.keyword("flag")? { self.string()? } else { String::new() };
            Predicate::LikeRegex(text, checked_regex(pattern, &flags)?)
        };
        Operand::predicate(predicate, left.depth + 1)
    }

    fn primary(&mut self) -> Result<Operand> {
        let head = match &self.token {
            Token::Symbol("$") => Head::Root,
            Token::Symbol("@") => Head::Current,
            Token::Variable(name) => Head::Variable(name.clone()),
            Token::String(text) => Head::String(text.clone()),
            Token::Number(text) => {
                let number: Numeric = text.parse()?;
                number.check_limits()?;
                self.digits +=
                    number.scale().unwrap_or(0) as usize + number.exponent().unwrap_or(0).max(0) as usize;
                Head::Number(number)
            }
            // These three are the only keywords in which case matters.
            Token::Word(word) if word == "null" => Head::Null,
            Token::Word(word) if word == "true" || word == "false" => Head::Bool(word == "true"),
            _ if self.is_keyword("last") => Head::Last,
            _ => return Err(self.unexpected()),
        };
        self.misplaced = self.misplaced.or(match head {
            Head::Current if self.filters == 0 => Some("@ is not allowed in root expressions"),
            Head::Last if self.subscripts == 0 => Some("LAST is allowed only in array subscripts"),
            _ => None,
        });
        if self.digits > BYTES_MAX {
            return Err(too_long());
        }
        self.advance()?;
        Operand::value(head, 1)
    }

    /// Appends the steps that follow to an operand.
    fn steps(&mut self, operand: Operand) -> Result<Operand> {
        if !matches!(self.token, Token::Symbol("." | "[" | "?")) {
            return Ok(operand);
        }
        let (mut expr, mut depth) = (operand.node.into_expr(), operand.depth);
        loop {
            let (step, inner_depth) = if self.symbol(".")? {
                (self.member()?, 0)
            } else if self.symbol("[")? {
                self.elements()?
            } else if self.symbol("?")? {
                self.filter()?
            } else {
                return Operand::new(Node::Value(expr), depth);
            };
            expr.steps.push(step);
            depth = depth.max(inner_depth + 1);
        }
    }

    /// The step after a dot.
    fn member(&mut self) -> Result<Step> {
        match &self.token {
            Token::Symbol("*") => self.advance().map(|()| Step::AnyKey),
            Token::Symbol("**") => self.descendants(),
            Token::String(_) => self.string().map(Step::Key),
            Token::Word(word) => {
                let word = word.clone();
                self.advance()?;
                if self.token == Token::Symbol("(") { self.method(&word) } else { Ok(Step::Key(word)) }
            }
            _ => Err(self.unexpected()),
        }
    }

    fn method(&mut self, name: &str) -> Result<Step> {
        use Method::{Abs, Ceiling, Datetime, Double, Floor, KeyValue, Size, Type};
        let mut method = [Type, Size, Double, Ceiling, Floor, Abs, KeyValue, Datetime(None)]
            .into_iter()
            .find(|method| method.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| self.unexpected())?;
        self.expect("(")?;
        if matches!((&method, &self.token), (Datetime(_), Token::String(_))) {
            method = Datetime(Some(self.string()?));
        }
        self.expect(")")?;
        Ok(Step::Method(method))
    }

    fn descendants(&mut self) -> Result<Step> {
        self.advance()?;
        if !self.symbol("{")? {
            return Ok(Step::Descendants { first: 0, last: Step::LAST_LEVEL });
        }
        let first = self.level()?;
        let last = if self.keyword("to")? { self.level()? } else { first };
        self.expect("}")?;
        Ok(Step::Descendants { first, last })
    }

    fn level(&mut self) -> Result<u32> {
        let is_integer = |text: &str| text.contains(['x', 'X']) || !text.contains(['.', 'e', 'E']);
        let level = match self.token {
            Token::Number(text) if is_integer(text) => parse_int(text, "integer", 0, i32::MAX.into())? as u32,
            _ if self.is_keyword("last") => Step::LAST_LEVEL,
            _ => return Err(self.unexpected()),
        };
        self.advance()?;
        Ok(level)
    }

    /// The step after `[`, with the depth of its subscripts.
    fn elements(&mut self) -> Result<(Step, usize)> {
        if self.symbol("*")? {
            self.expect("]")?;
            return Ok((Step::AnyElement, 0));
        }
        self.subscripts += 1;
        let (mut subscripts, mut depth) = (Vec::new(), 0);
        let mut index = |parser: &mut Self| {
            let index = parser.nested()?;
            depth = depth.max(index.depth);
            parser.as_value(index.node)
        };
        while subscripts.is_empty() || self.symbol(",")? {
            let from = index(self)?;
            let to = if self.keyword("to")? { Some(index(self)?) } else { None };
            subscripts.push(Subscript { from, to });
        }
        self.subscripts -= 1;
        self.expect("]")?;
        Ok((Step::Elements(subscripts), depth))
    }

    /// The step after `?`, with the depth of its predicate.
    fn filter(&mut self) -> Result<(Step, usize)> {
        self.expect("(")?;
        self.filters += 1;
        let Operand { node, depth } = self.nested()?;
        self.filters -= 1;
        let predicate = self.as_predicate(node)?;
        self.expect(")")?;
        Ok((Step::Filter(predicate), depth))
    }

    fn nested(&mut self) -> Result<Operand> {
        if self.filters + self.subscripts > NESTING_MAX { Err(too_deep()) } else { self.operand() }
    }

    fn as_value(&self, node: Node) -> Result<Expr> {
        match node {
            Node::Value(expr) => Ok(expr),
            Node::Predicate(_) => Err(self.unexpected()),
        }
    }

    fn as_predicate(&self, node: Node) -> Result<Predicate> {
        match node {
            Node::Predicate(predicate) => Ok(predicate),
            Node::Value(_) => Err(self.unexpected()),
        }
    }

    fn advance(&mut self) -> Result<()> {
        self.pace.step()?;
        self.token = self.lexer.next_token()?;
        Ok(())
    }

    fn string(&mut self) -> Result<String> {
        let Token::String(text) = &mut self.token else { return Err(self.unexpected()) };
        let text = std::mem::take(text);
        self.advance().map(|()| text)
    }

    /// Consumes the symbol if it is next.
    fn symbol(&mut self, symbol: &str) -> Result<bool> {
        if self.token == Token::Symbol(symbol) { self.advance().map(|()| true) } else { Ok(false) }
    }

    fn is_keyword(&self, keyword: &str) -> bool {
        matches!(&self.token, Token::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// Consumes the keyword if it is next.
    fn keyword(&mut self, keyword: &str) -> Result<bool> {
        if self.is_keyword(keyword) { self.advance().map(|()| true) } else { Ok(false) }
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.symbol(symbol)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_keyword(&mut self, keyword: &str) -> Result<()> {
        if self.keyword(keyword)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&self) -> Error {
        self.lexer.error("syntax error")
    }
}

fn checked_regex(pattern: String, written_flags: &str) -> Result<Regex> {
    const FLAGS: &str = "ismxq";
    if let Some(flag) = written_flags.chars().find(|flag| !FLAGS.contains(*flag)) {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "invalid input syntax for type jsonpath")
            .with_detail(format!("Unrecognized flag character \"{flag}\" in LIKE_REGEX predicate.")));
    }
    if written_flags.contains('x') && !written_flags.contains('q') {
        let message = "XQuery \"x\" flag (expanded regular expressions) is not implemented";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let regex =
        Regex { pattern, flags: FLAGS.chars().filter(|flag| written_flags.contains(*flag)).collect() };
    regexp::parser::parse(&regex.pattern, Options::from_flags(&regex.options())?)?;
    Ok(regex)
}
