//! Reads the text of a regular expression: PostgreSQL's advanced form, POSIX extended and basic ones, and literal texts.

use super::classes::{Item, bracket, in_either_case, shorthand, single};
use super::syntax::*;
use quiver_base::Result;
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

/// The largest repetition count in a bound.
const BOUND_MAX: u32 = 255;
/// The maximum nesting depth of parentheses.
const DEPTH_MAX: usize = 250;
/// The largest code that an escape may give.
const CODE_MAX: u32 = 0x7fff_fffe;

/// A parsed pattern.
#[derive(Debug)]
pub struct Pattern {
    /// The syntax tree.
    pub tree: Node,
    /// The number of capturing groups.
    pub groups: usize,
    /// Whether matching ignores case. Options at the start of the pattern, as in `(?i)`, override the flags.
    pub ignores_case: bool,
}

/// Parses a pattern.
pub fn parse(text: &str, options: Options) -> Result<Pattern> {
    let mut parser = Parser {
        text: text.chars().collect(),
        at: 0,
        options,
        groups: 0,
        closed: Vec::new(),
        in_look: false,
        depth: 0,
    };
    parser.prefix()?;
    let ignores_case = parser.options.ignores_case;
    if parser.options.flavor == Flavor::Literal {
        let characters = parser.text[parser.at..].to_vec();
        let nodes = characters.into_iter().map(|c| parser.character(c));
        return Ok(Pattern { tree: Node::Sequence(nodes.collect()), groups: 0, ignores_case });
    }
    let tree = parser.choice()?;
    match parser.at < parser.text.len() {
        true => Err(invalid(PARENTHESES)),
        false => Ok(Pattern { tree, groups: parser.groups, ignores_case }),
    }
}

struct Parser {
    text: Vec<char>,
    at: usize,
    options: Options,
    /// Capturing parentheses opened so far.
    groups: usize,
    /// Groups that may be referred to.
    closed: Vec<usize>,
    /// In a constraint, whose parentheses capture nothing.
    in_look: bool,
    depth: usize,
}

impl Parser {
    fn peek(&self) -> Option<char> {
        self.text.get(self.at).copied()
    }

    fn rest(&self) -> &[char] {
        &self.text[self.at.min(self.text.len())..]
    }

    fn eat(&mut self, wanted: &str) -> bool {
        let found = wanted.chars().enumerate().all(|(ahead, c)| self.text.get(self.at + ahead) == Some(&c));
        if found {
            self.at += wanted.chars().count();
        }
        found
    }

    fn is_basic(&self) -> bool {
        self.options.flavor == Flavor::Basic
    }

    /// Parses `***:`, `***=` and `(?i)` at the start of the pattern.
    fn prefix(&mut self) -> Result<()> {
        if self.options.flavor == Flavor::Literal {
            return Ok(());
        }
        if self.eat("***=") {
            self.options.flavor = Flavor::Literal;
            return Ok(());
        }
        if self.eat("***:") {
            self.options.flavor = Flavor::Advanced;
        } else if self.rest().starts_with(&['*', '*', '*']) {
            return Err(invalid(QUANTIFIER));
        }
        let has_options = matches!(self.rest(), ['(', '?', c, ..] if c.is_alphabetic());
        if self.options.flavor != Flavor::Advanced || !has_options {
            return Ok(());
        }
        self.at += 2;
        while let Some(flag) = self.peek().filter(|c| c.is_alphabetic()) {
            if !self.options.set(flag) {
                return Err(invalid(OPTION));
            }
            self.at += 1;
        }
        if self.eat(")") { Ok(()) } else { Err(invalid(OPTION)) }
    }

    /// Skips comments, and white space in the expanded syntax.
    fn skip(&mut self) {
        loop {
            let before = self.at;
            if self.options.expanded {
                while self.peek().is_some_and(char::is_whitespace) {
                    self.at += 1;
                }
                if self.peek() == Some('#') {
                    while self.peek().is_some_and(|c| c != '\n') {
                        self.at += 1;
                    }
                }
            }
            if self.options.flavor == Flavor::Advanced && self.rest().starts_with(&['(', '?', '#']) {
                while self.peek().is_some_and(|c| c != ')') {
                    self.at += 1;
                }
                self.at += 1;
            }
            if self.at == before {
                return;
            }
        }
    }

    fn choice(&mut self) -> Result<Node> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(invalid(TOO_BIG));
        }
        let mut branches = vec![self.branch()?];
        while !self.is_basic() && self.eat("|") {
            branches.push(self.branch()?);
        }
        self.depth -= 1;
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Choice(branches) })
    }

    /// Whether a branch ends here.
    fn is_end(&self) -> bool {
        match self.rest() {
            [] => true,
            ['\\', ')', ..] => self.is_basic(),
            [')', ..] if self.options.flavor == Flavor::Extended => self.depth > 1,
            ['|' | ')', ..] => !self.is_basic(),
            _ => false,
        }
    }

    fn branch(&mut self) -> Result<Node> {
        let mut nodes = Vec::new();
        loop {
            self.skip();
            if self.is_end() {
                return Ok(if nodes.len() == 1 { nodes.remove(0) } else { Node::Sequence(nodes) });
            }
            let atom = self.atom(nodes.is_empty())?;
            self.skip();
            nodes.push(match &atom {
                Node::Anchor(_) | Node::Look { .. } => atom,
                _ => self.quantified(atom)?,
            });
        }
    }

    fn atom(&mut self, is_first: bool) -> Result<Node> {
        let Some(c) = self.peek() else { return Err(invalid(QUANTIFIER)) };
        self.at += 1;
        if self.is_basic() {
            return self.basic_atom(c, is_first);
        }
        match c {
            '(' => self.parentheses(),
            '*' | '+' | '?' => Err(invalid(QUANTIFIER)),
            '{' if self.peek().is_some_and(|c| c.is_ascii_digit()) => Err(invalid(QUANTIFIER)),
            '\\' if self.options.flavor == Flavor::Advanced => self.escape(),
            '\\' => match self.peek() {
                Some(c) => {
                    self.at += 1;
                    Ok(self.character(c))
                }
                None => Err(invalid(ESCAPE)),
            },
            c => self.common_atom(c),
        }
    }

    /// Parses the atoms that all flavors share.
    fn common_atom(&mut self, c: char) -> Result<Node> {
        Ok(match c {
            '^' if self.options.anchors_at_newline => Node::Anchor(Anchor::LineStart),
            '^' => Node::Anchor(Anchor::Start),
            '$' if self.options.anchors_at_newline => Node::Anchor(Anchor::LineEnd),
            '$' => Node::Anchor(Anchor::End),
            '.' => {
                let mut any = ClassUnicode::new([ClassUnicodeRange::new('\0', char::MAX)]);
                self.without_newline(&mut any);
                Node::Class(any)
            }
            '[' if self.eat("[:<:]]") => Node::Anchor(Anchor::WordStart),
            '[' if self.eat("[:>:]]") => Node::Anchor(Anchor::WordEnd),
            '[' => {
                let has_escapes = self.options.flavor == Flavor::Advanced;
                let (mut class, negated, length) = bracket(self.rest(), has_escapes, escaped_item)?;
                self.at += length;
                if self.options.ignores_case {
                    in_either_case(&mut class);
                }
                if negated {
                    class.negate();
                    self.without_newline(&mut class);
                }
                Node::Class(class)
            }
            c => self.character(c),
        })
    }

    fn without_newline(&self, class: &mut ClassUnicode) {
        if self.options.stops_at_newline {
            class.difference(&single('\n'));
        }
    }

    fn character(&self, c: char) -> Node {
        let mut class = single(c);
        if self.options.ignores_case {
            in_either_case(&mut class);
        }
        Node::Class(class)
    }

    fn basic_atom(&mut self, c: char, is_first: bool) -> Result<Node> {
        match c {
            '^' if !is_first => Ok(self.character(c)),
            '$' if !self.is_end() => Ok(self.character(c)),
            '*' if is_first => Ok(self.character(c)),
            '*' => Err(invalid(QUANTIFIER)),
            '\\' => {
                let escaped = self.peek().ok_or_else(|| invalid(ESCAPE))?;
                self.at += 1;
                match escaped {
                    '(' => self.parentheses(),
                    '{' => Err(invalid(QUANTIFIER)),
                    '<' => Ok(Node::Anchor(Anchor::WordStart)),
                    '>' => Ok(Node::Anchor(Anchor::WordEnd)),
                    '1'..='9' => self.reference(escaped as usize - '0' as usize),
                    c => Ok(self.character(c)),
                }
            }
            c => self.common_atom(c),
        }
    }

    /// After an opening parenthesis.
    fn parentheses(&mut self) -> Result<Node> {
        let mut captures = true;
        if !self.is_basic() && self.peek() == Some('?') {
            if self.options.flavor != Flavor::Advanced {
                return Err(invalid(QUANTIFIER));
            }
            let looks =
                [("?=", true, false), ("?!", true, true), ("?<=", false, false), ("?<!", false, true)];
            for (written, ahead, negated) in looks {
                if self.eat(written) {
                    let outside = std::mem::replace(&mut self.in_look, true);
                    let inner = Box::new(self.inside()?);
                    self.in_look = outside;
                    return Ok(Node::Look { ahead, negated, inner });
                }
            }
            if !self.eat("?:") {
                return Err(invalid(QUANTIFIER));
            }
            captures = false;
        }
        let number = (captures && !self.in_look).then(|| {
            self.groups += 1;
            self.groups
        });
        let inner = Box::new(self.inside()?);
        self.closed.extend(number);
        Ok(Node::Group { number, inner })
    }

    fn inside(&mut self) -> Result<Node> {
        let inner = self.choice()?;
        let closed = if self.is_basic() { self.eat("\\)") } else { self.eat(")") };
        if closed { Ok(inner) } else { Err(invalid(PARENTHESES)) }
    }

    fn reference(&mut self, group: usize) -> Result<Node> {
        match self.closed.contains(&group) && !self.in_look {
            true => Ok(Node::Reference(group)),
            false => Err(invalid(REFERENCE)),
        }
    }

    /// After a backslash outside of brackets.
    fn escape(&mut self) -> Result<Node> {
        let letter = self.peek().ok_or_else(|| invalid(ESCAPE))?;
        let place = match letter {
            'A' => Some(Anchor::Start),
            'Z' => Some(Anchor::End),
            'm' => Some(Anchor::WordStart),
            'M' => Some(Anchor::WordEnd),
            'y' => Some(Anchor::WordEdge),
            'Y' => Some(Anchor::NoWordEdge),
            _ => None,
        };
        if let Some(place) = place {
            self.at += 1;
            return Ok(Node::Anchor(place));
        }
        if let '1'..='9' = letter {
            let digits = self.rest().iter().take_while(|c| c.is_ascii_digit()).take(255);
            let digits: String = digits.collect();
            let group = digits.parse().unwrap_or(usize::MAX);
            // Several digits are a back reference if that many groups exist, and an octal character code otherwise.
            if digits.len() == 1 || group <= self.groups {
                self.at += digits.len();
                return self.reference(group);
            }
        }
        let (found, length) = escaped_item(self.rest())?;
        self.at += length;
        Ok(match found {
            Item::One(code) => match char::from_u32(code) {
                Some(c) => self.character(c),
                None => Node::Class(ClassUnicode::empty()),
            },
            Item::Many(class) => Node::Class(class),
        })
    }

    /// Applies the quantifier that follows an atom, if there is one.
    fn quantified(&mut self, atom: Node) -> Result<Node> {
        let sign = match (self.peek(), self.is_basic()) {
            (Some('*'), _) => Some((0, None)),
            (Some('+'), false) => Some((1, None)),
            (Some('?'), false) => Some((0, Some(1))),
            _ => None,
        };
        let is_bound = match self.rest() {
            ['\\', '{', ..] => self.is_basic(),
            // A brace that no digit follows is literal.
            ['{', rest @ ..] if !self.is_basic() => {
                let next = rest.iter().find(|c| !(self.options.expanded && c.is_whitespace()));
                next.is_some_and(char::is_ascii_digit)
            }
            _ => false,
        };
        let (min, max, is_exact) = match sign {
            Some((min, max)) => {
                self.at += 1;
                (min, max, false)
            }
            None if is_bound => self.bound()?,
            None => return Ok(atom),
        };
        let is_lazy = self.options.flavor == Flavor::Advanced && self.eat("?");
        let greed = match (is_exact, is_lazy) {
            (true, _) => Greed::Own,
            (false, true) => Greed::Shortest,
            (false, false) => Greed::Longest,
        };
        Ok(Node::Repeat { inner: Box::new(atom), min, max, greed })
    }

    /// Parses `{2}`, `{2,}` or `{2,5}`. Returns the minimum, the maximum, and whether only one number was written.
    fn bound(&mut self) -> Result<(u32, Option<u32>, bool)> {
        let is_basic = self.is_basic();
        self.at += if is_basic { 2 } else { 1 };
        let min = self.number()?.ok_or_else(|| invalid(REPETITION))?;
        let (max, is_exact) = if self.eat(",") { (self.number()?, false) } else { (Some(min), true) };
        if self.peek().is_none() {
            return Err(invalid(BRACES));
        }
        let closed = self.eat(if is_basic { "\\}" } else { "}" });
        match closed && max.is_none_or(|max| min <= max) {
            true => Ok((min, max, is_exact)),
            false => Err(invalid(REPETITION)),
        }
    }

    fn number(&mut self) -> Result<Option<u32>> {
        self.skip();
        let digits: String = self.rest().iter().take_while(|c| c.is_ascii_digit()).collect();
        self.at += digits.len();
        self.skip();
        if digits.is_empty() {
            return Ok(None);
        }
        match digits.parse() {
            Ok(number) if number <= BOUND_MAX => Ok(Some(number)),
            _ => Err(invalid(REPETITION)),
        }
    }
}

/// Parses the text after a backslash as a character or a class. Returns the item and its length in the pattern.
fn escaped_item(text: &[char]) -> Result<(Item, usize)> {
    let letter = *text.first().ok_or_else(|| invalid(ESCAPE))?;
    if let Some(class) = shorthand(letter) {
        return Ok((Item::Many(class), 1));
    }
    let digits = |from: usize, radix: u32, most: usize| {
        let found = text[from..].iter().map_while(|c| c.to_digit(radix)).take(most);
        found.fold((0_u32, 0), |(value, count), digit| {
            (value.saturating_mul(radix).saturating_add(digit), count + 1)
        })
    };
    let (code, length) = match letter {
        'a' => (7, 1),
        'b' => (8, 1),
        'B' => (u32::from('\\'), 1),
        'c' => (u32::from(*text.get(1).ok_or_else(|| invalid(ESCAPE))?) & 0x1f, 2),
        'e' => (0x1b, 1),
        'f' => (0x0c, 1),
        'n' => (0x0a, 1),
        'r' => (0x0d, 1),
        't' => (9, 1),
        'v' => (0x0b, 1),
        'u' | 'U' | 'x' => {
            let (least, most) = match letter {
                'u' => (4, 4),
                'U' => (8, 8),
                _ => (1, 255),
            };
            let (code, count) = digits(1, 16, most);
            if count < least || code > CODE_MAX {
                return Err(invalid(ESCAPE));
            }
            (code, 1 + count)
        }
        '0'..='7' => match digits(0, 8, 3) {
            (code, 3) if code > 0xff => (code >> 3, 2),
            (code, count) if letter == '0' || count > 1 => (code, count),
            _ => return Err(invalid(ESCAPE)),
        },
        c if c.is_ascii_alphanumeric() => return Err(invalid(ESCAPE)),
        c => (u32::from(c), 1),
    };
    Ok((Item::One(code), length))
}
