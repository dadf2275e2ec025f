//! The syntax of the statements that are planned: EXPLAIN, INSERT, UPDATE, DELETE, MERGE and queries.

use super::words;
use crate::cursor::Cursor;
use crate::extensions::DO_NOTHING;
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::Result;

impl Cursor<'_> {
    /// A statement that is planned, perhaps after EXPLAIN.
    pub(crate) fn skip_plannable(&mut self) -> Result<()> {
        self.findings.is_statement = true;
        if !self.take("explain") {
            return self.skip_preparable();
        }
        let start = self.at;
        if self.is("(") && !self.is_any(&["( (", "( select", "( with", "( table", "( values"]) {
            self.parenthesized(|cursor| {
                cursor.name()?;
                if cursor.is_any(&[",", ")"]) { Ok(()) } else { cursor.value().map(drop) }
            })?;
        } else if self.is("(") {
            // sqlparser would take the parenthesis for the beginning of options.
            self.respell(start, [vec![Token::LParen], words("COSTS"), vec![Token::RParen]].concat());
        } else {
            if self.take_any(&["analyze", "analyse"]).is_some() {
                self.respell(start, words("ANALYZE"));
            }
            self.take("verbose");
        }
        match self.take_any(&["create", "declare", "execute", "refresh"]) {
            Some(verb) => {
                self.lacks(start, format!("EXPLAIN {}", verb.to_uppercase()));
                self.skip_to_close();
                Ok(())
            }
            None => self.skip_preparable(),
        }
    }

    /// A query or a statement that writes rows.
    pub(super) fn skip_preparable(&mut self) -> Result<()> {
        self.nested(|cursor| {
            cursor.skip_with()?;

            match cursor.take_any(&["insert", "update", "delete", "merge"]) {
                Some("merge") => cursor.skip_merge()?,
                Some("insert") => cursor.skip_insert()?,
                Some("update") => cursor.skip_update()?,
                Some(_) => cursor.skip_delete()?,
                None => {
                    cursor.skip_select_operand()?;
                    return cursor.skip_select_tail();
                }
            }
            if cursor.take("returning") {
                if cursor.take_lacking("with", "RETURNING WITH") {
                    cursor.skip_parentheses()?;
                }
                cursor.skip_outputs()?;
            }
            Ok(())
        })
    }

    fn skip_insert(&mut self) -> Result<()> {
        self.expect("into")?;
        self.skip_qualified_name()?;
        self.clause("as", Self::skip_column_name)?;
        if self.take("default") {
            self.expect("values")?;
        } else {
            if self.is("(") && self.is_column_name(1) && !self.is_ahead(1, "values (") {
                self.parenthesized(Self::skip_assigned_column)?;
            }
            if self.take("overriding") {
                self.expect_any(&["user", "system"])?;
                self.expect("value")?;
            }
            self.skip_select()?;
        }
        if !self.take("on") {
            return Ok(());
        }
        self.expect("conflict")?;
        if self.take("on") {
            self.expect("constraint")?;
            self.skip_column_name()?;
        } else if self.is("(") {
            self.parenthesized(Self::skip_conflict_key)?;
            self.clause("where", Self::skip_expression)?;
        }
        self.expect("do")?;
        if self.expect_any(&["nothing", "update"])? == "update" {
            self.skip_assignments()?;
            self.clause("where", Self::skip_expression)?;
        }
        Ok(())
    }

    fn skip_merge(&mut self) -> Result<()> {
        self.expect("into")?;
        self.skip_target()?;
        self.expect("using")?;
        let source = self.at;
        if self.skip_joined()? {
            self.enclose(source, Vec::new());
        }
        self.expect("on")?;
        self.skip_expression()?;
        loop {
            self.skip_merge_clause()?;
            if !self.is("when") {
                return Ok(());
            }
        }
    }

    fn skip_merge_clause(&mut self) -> Result<()> {
        self.expect("when")?;
        let kinds = ["matched", "not matched by source", "not matched by target", "not matched"];
        let has_target = kinds[..2].contains(&self.expect_any(&kinds)?);
        self.clause("and", Self::skip_expression)?;
        self.expect("then")?;
        let (start, mark) = (self.at, Token::make_word(DO_NOTHING, Some('"')));
        let defaults = [words("VALUES"), vec![Token::LParen], words("DEFAULT"), vec![Token::RParen]].concat();
        match self.expect_any(if has_target {
            &["do nothing", "update", "delete"]
        } else {
            &["do nothing", "insert default values", "insert"]
        })? {
            "do nothing" if has_target => {
                self.respell(start, [words("UPDATE SET"), vec![mark, Token::Eq], words("NULL")].concat())
            }
            "do nothing" => self.respell(
                start,
                [words("INSERT"), vec![Token::LParen, mark, Token::RParen], defaults].concat(),
            ),
            "insert default values" => self.respell(start + 1, defaults),
            "update" => self.skip_assignments()?,
            "insert" => {
                if self.is("(") {
                    self.parenthesized(Self::skip_assigned_column)?;
                }
                self.take_any(&["overriding user value", "overriding system value"]);
                self.expect("values")?;
                self.parenthesized(Self::skip_expression)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn skip_conflict_key(&mut self) -> Result<()> {
        self.skip_operand()?;
        self.clause("collate", Self::skip_qualified_name)?;
        let start = self.at;
        if self.is_column_name(0) && !self.is_any(&["nulls first", "nulls last"]) {
            self.skip_qualified_name()?;
            if self.is("(") {
                self.lacks(start, "an operator class with parameters");
                self.skip_parentheses()?;
            }
        }
        self.take_any(&["asc", "desc"]);
        self.take_any(&["nulls first", "nulls last"]);
        Ok(())
    }

    /// sqlparser has no place for subscripts here, so a target with subscripts or fields becomes one word, which prints as it was
    /// written.
    fn skip_assigned_column(&mut self) -> Result<()> {
        let start = self.at;
        self.skip_column_name()?;
        self.skip_indirection()?;
        if self.at > start + 1 {
            self.respell_whole(start, vec![Token::make_word(self.since(start).sql().1, None)]);
        }
        Ok(())
    }

    fn skip_assignments(&mut self) -> Result<()> {
        self.expect("set")?;
        let assignment = |cursor: &mut Self| {
            match cursor.is("(") {
                true => drop(cursor.parenthesized(Self::skip_assigned_column)?),
                false => cursor.skip_assigned_column()?,
            }
            cursor.expect("=")?;
            cursor.skip_expression()
        };
        self.list(assignment).map(drop)
    }

    fn skip_update(&mut self) -> Result<()> {
        self.skip_target()?;
        self.skip_assignments()?;
        self.clause("from", Self::skip_tables)?;
        self.skip_row_filter()
    }

    fn skip_delete(&mut self) -> Result<()> {
        self.expect("from")?;
        self.skip_target()?;
        self.clause("using", Self::skip_tables)?;
        self.skip_row_filter()
    }

    fn skip_target(&mut self) -> Result<()> {
        self.skip_relation()?;
        let has_alias = self.take("as") || (self.is_column_name(0) && !self.is("set"));
        if has_alias { self.skip_column_name() } else { Ok(()) }
    }

    fn skip_row_filter(&mut self) -> Result<()> {
        match self.take_lacking("where current of", "WHERE CURRENT OF") {
            true => self.skip_column_name(),
            false => self.clause("where", Self::skip_expression).map(drop),
        }
    }
}
