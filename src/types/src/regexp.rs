//! The syntax of PostgreSQL's regular expressions. It is here because the input of `jsonpath` checks the patterns of
//! `like_regex`. The crate `functions` matches them.

pub mod classes;
pub mod parser;
pub mod syntax;
