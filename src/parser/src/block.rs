//! The blocks of PL/pgSQL that migrations guard objects by: statements, IF, EXECUTE, RAISE and EXCEPTION. Whatever else the language has is
//! refused by name.

use super::text::Text;
use super::{DIALECT, at_word, errors, literals};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use quiver_base::{Error, Result, SqlState};

/// BEGIN … END.
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// What it does.
    pub steps: Vec<Step>,
    /// What it does instead if that fails, by condition: names or SQLSTATEs, in lower case.
    pub handlers: Vec<(Vec<String>, Vec<Step>)>,
}

/// One step of a block. Expressions and statements are text, as they are not looked at before their turn.
#[derive(Clone, Debug)]
pub enum Step {
    /// A statement.
    Sql(String),
    /// PERFORM: a query whose rows nobody wants.
    Perform(String),
    /// EXECUTE: an expression whose value is a statement.
    Execute(String),
    /// Conditions with what is done if one is true, and what else.
    If(Vec<(String, Vec<Step>)>, Vec<Step>),
    /// RAISE with a message.
    Raise(Raise),
    /// RETURN: the whole block ends.
    Return,
    /// The error that a handler deals with, again.
    RaiseAgain,
    /// A block within.
    Block(Block),
}

/// A RAISE. Its values are expressions as text.
#[derive(Clone, Debug)]
pub struct Raise {
    /// In lower case.
    pub level: &'static str,
    /// The message with its place holders.
    pub format: Option<String>,
    /// What goes in their places.
    pub values: Vec<String>,
    /// The options behind USING, by their names in lower case.
    pub options: Vec<(&'static str, String)>,
}

/// Steps within each other.
const DEPTH_MAX: usize = 200;

/// What the language has and this server has not.
const REFUSED: [&str; 18] = [
    "declare", "for", "foreach", "while", "loop", "case", "get", "open", "fetch", "move", "close", "call",
    "assert", "commit", "rollback", "exit", "continue", "<<",
];

/// Parses the text of a DO statement.
pub(super) fn parse_body(sql: &str) -> Result<Block> {
    let text = Text::new(sql);
    let tokens = Tokenizer::new(&DIALECT, sql)
        .tokenize_with_location()
        .map_err(|error| errors::from_tokenizer(&text, &error))?;
    let mut tokens = literals::read(&text, tokens)?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let mut reader = Reader { text, tokens, at: 0, depth: 0 };
    let block = reader.block()?;
    reader.symbol(&Token::SemiColon);
    match reader.tokens.get(reader.at) {
        None => Ok(block),
        Some(_) => Err(reader.unexpected()),
    }
}

struct Reader<'a> {
    text: Text<'a>,
    tokens: Vec<TokenWithSpan>,
    at: usize,
    /// Lists of steps around the place.
    depth: usize,
}

impl Reader<'_> {
    fn is(&self, word: &str) -> bool {
        self.tokens.get(self.at).is_some_and(|token| at_word(token, word))
    }

    fn word(&mut self, word: &str) -> bool {
        let found = self.is(word);
        self.at += usize::from(found);
        found
    }

    fn symbol(&mut self, symbol: &Token) -> bool {
        let found = self.tokens.get(self.at).is_some_and(|token| token.token == *symbol);
        self.at += usize::from(found);
        found
    }

    fn unexpected(&self) -> Error {
        let message = match self.tokens.get(self.at) {
            Some(token) => format!("syntax error at or near \"{}\"", token.token),
            None => "syntax error at end of input".to_owned(),
        };
        Error::new(SqlState::SYNTAX_ERROR, message)
    }

    fn expect(&mut self, word: &str) -> Result<()> {
        if self.word(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn end_of_step(&mut self) -> Result<()> {
        if self.symbol(&Token::SemiColon) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn block(&mut self) -> Result<Block> {
        if self.word("declare") && !self.is("begin") {
            return Err(refused("DECLARE"));
        }
        self.expect("begin")?;
        let mut block = Block { steps: self.steps()?, handlers: Vec::new() };
        if self.word("exception") {
            while self.word("when") {
                let conditions = self.until(&["then"])?;
                self.expect("then")?;
                let conditions = conditions.to_lowercase();
                let names = conditions.split(" or ").map(|name| name.trim().to_owned());
                block.handlers.push((names.collect(), self.steps()?));
            }
        }
        self.expect("end")?;
        Ok(block)
    }

    /// Up to a word that ends a list of steps.
    fn steps(&mut self) -> Result<Vec<Step>> {
        if self.depth == DEPTH_MAX {
            let message =
                format!("a DO block with more than {DEPTH_MAX} blocks and conditions within each other");
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.depth += 1;
        let mut steps = Vec::new();
        while !["end", "exception", "when", "elsif", "elseif", "else"].iter().any(|word| self.is(word)) {
            steps.extend(self.step()?);
        }
        self.depth -= 1;
        Ok(steps)
    }

    fn step(&mut self) -> Result<Option<Step>> {
        if self.is("begin") || self.is("declare") {
            let block = self.block()?;
            self.end_of_step()?;
            return Ok(Some(Step::Block(block)));
        }
        if self.word("null") {
            self.end_of_step()?;
            return Ok(None);
        }
        if self.word("return") {
            self.end_of_step()?;
            return Ok(Some(Step::Return));
        }
        if self.word("if") {
            return self.condition().map(Some);
        }
        let is_assigned = matches!(
            self.tokens.get(self.at + 1).map(|token| &token.token),
            Some(Token::Assignment | Token::Eq)
        );
        if is_assigned {
            return Err(refused("an assignment"));
        }
        if let Some(word) = REFUSED.iter().find(|word| self.is(word)) {
            return Err(refused(&word.to_uppercase()));
        }
        let make: fn(String) -> Step = match () {
            () if self.word("perform") => |rest| Step::Perform(format!("SELECT {rest}")),
            () if self.word("execute") => Step::Execute,
            () if self.is("raise") => return self.raise().map(Some),
            () => Step::Sql,
        };
        let is_dynamic = self.at > 0 && at_word(&self.tokens[self.at - 1], "execute");
        if is_dynamic && ["into", "using"].iter().any(|word| self.has(word)) {
            return Err(refused("EXECUTE … INTO or USING"));
        }
        let text = self.until(&[])?;
        if text.is_empty() {
            return Err(self.unexpected());
        }
        self.end_of_step()?;
        Ok(Some(make(text)))
    }

    /// What follows IF.
    fn condition(&mut self) -> Result<Step> {
        let mut branches = Vec::new();
        let mut otherwise = Vec::new();
        loop {
            let condition = self.until(&["then"])?;
            self.expect("then")?;
            branches.push((condition, self.steps()?));
            if self.word("elsif") || self.word("elseif") {
                continue;
            }
            if self.word("else") {
                otherwise = self.steps()?;
            }
            self.expect("end")?;
            self.expect("if")?;
            self.end_of_step()?;
            return Ok(Step::If(branches, otherwise));
        }
    }

    fn raise(&mut self) -> Result<Step> {
        self.expect("raise")?;
        if self.tokens.get(self.at).is_some_and(|it| it.token == Token::SemiColon) {
            self.end_of_step()?;
            return Ok(Step::RaiseAgain);
        }
        let levels = ["debug", "log", "info", "notice", "warning", "exception"];
        let level = levels.into_iter().find(|level| self.word(level)).unwrap_or("exception");
        let mut raise = Raise { level, format: None, values: Vec::new(), options: Vec::new() };
        if let Some(Token::SingleQuotedString(format)) = self.tokens.get(self.at).map(|it| &it.token) {
            raise.format = Some(format.clone());
            self.at += 1;
        } else if self.word("sqlstate") {
            raise.options.push(("errcode", self.until(&["using"])?));
        } else if !self.is("using") {
            let condition = self.until(&["using"])?;
            raise.options.push(("errcode", quiver_functions::quote_literal(&condition.to_lowercase())));
        }
        while self.symbol(&Token::Comma) {
            raise.values.push(self.until(&[",", "using"])?);
        }
        let mut has_more = self.word("using");
        while has_more {
            let names = ["errcode", "message", "detail", "hint", "column", "constraint"];
            let name = names
                .into_iter()
                .find(|name| self.word(name))
                .ok_or_else(|| refused("this option of RAISE"))?;
            if !self.symbol(&Token::Eq) && !self.symbol(&Token::Assignment) {
                return Err(self.unexpected());
            }
            raise.options.push((name, self.until(&[","])?));
            has_more = self.symbol(&Token::Comma);
        }
        self.end_of_step()?;
        Ok(Step::Raise(raise))
    }

    /// Whether a word comes before the next semicolon.
    fn has(&self, word: &str) -> bool {
        let rest = self.tokens[self.at..].iter().take_while(|token| token.token != Token::SemiColon);
        rest.into_iter().any(|token| at_word(token, word))
    }

    /// The text up to a semicolon, or to one of these words or a comma outside of parentheses.
    fn until(&mut self, ends: &[&str]) -> Result<String> {
        let first = self.at;
        let mut depth = 0;
        while let Some(token) = self.tokens.get(self.at) {
            match &token.token {
                Token::SemiColon => break,
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                Token::Comma if depth == 0 && ends.contains(&",") => break,
                _ if depth == 0 && ends.iter().any(|word| at_word(token, word)) => break,
                _ => {}
            }
            self.at += 1;
        }
        if self.at == self.tokens.len() {
            return Err(self.unexpected());
        }
        if self.at == first {
            return Ok(String::new());
        }
        let (start, end) = (self.tokens[first].span.start, self.tokens[self.at - 1].span.end);
        Ok(self.text.sql[self.text.byte(start)..self.text.byte(end)].to_owned())
    }
}

fn refused(what: &str) -> Error {
    Error::unsupported(format!("{what} in a DO block"))
}
