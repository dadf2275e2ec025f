//! The keys of indexes: their types, the order in which an index holds them, and the operators of exclusion constraints.

use crate::{Constraint, ConstraintKind, Index, IndexMethod, KeyColumn, Table};
use quiver_base::{ColumnId, IndexId, SqlType};
use serde::{Deserialize, Serialize};

/// The operator by which an exclusion constraint compares a key. Two rows conflict if all operators of the constraint return
/// true.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExclusionOperator {
    /// `=`.
    Equal,
    /// `<>`.
    NotEqual,
    /// `&&` of ranges or networks.
    Overlaps,
    /// `-|-` of ranges.
    Adjacent,
}

impl ExclusionOperator {
    /// The operator with a symbol.
    pub fn of(symbol: &str) -> Option<ExclusionOperator> {
        [Self::Equal, Self::NotEqual, Self::Overlaps, Self::Adjacent]
            .into_iter()
            .find(|it| it.symbol() == symbol)
    }

    /// The operator's name in SQL.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Overlaps => "&&",
            Self::Adjacent => "-|-",
        }
    }
}

impl KeyColumn {
    /// The internal operator class of a `jsonb` key that is indexed by the bytes in whose order documents are compared.
    pub const DOCUMENT_CLASS: &str = "jsonb_key_ops";

    /// Whether it has that class.
    pub fn has_document_class(&self) -> bool {
        self.class.as_deref() == Some(KeyColumn::DOCUMENT_CLASS)
    }

    /// The operator class as PostgreSQL knows it, unless it is the default one without parameters.
    pub fn declared_class(&self) -> Option<&str> {
        let with_parameters = self.class_parameters.as_ref().map(|(name, _)| name.as_str());
        self.class.as_deref().filter(|_| !self.has_document_class()).or(with_parameters)
    }

    /// A column in ascending order, NULLs last, in the default operator class.
    pub fn ascending(column: ColumnId) -> KeyColumn {
        KeyColumn {
            column,
            descending: false,
            nulls_first: false,
            expression: None,
            class: None,
            exclusion: None,
            class_parameters: None,
            statistics: None,
            collation: None,
        }
    }
}

impl ConstraintKind {
    /// The index that belongs to the constraint and has its name.
    pub fn own_index(&self) -> Option<IndexId> {
        match self {
            Self::PrimaryKey { index } | Self::Unique { index } | Self::Exclusion { index } => Some(*index),
            Self::Check { .. } | Self::ForeignKey(_) => None,
        }
    }

    /// The place of [`ConstraintKind::own_index`], for a constraint whose index gets another oid.
    pub fn own_index_mut(&mut self) -> Option<&mut IndexId> {
        match self {
            Self::PrimaryKey { index } | Self::Unique { index } | Self::Exclusion { index } => Some(index),
            Self::Check { .. } | Self::ForeignKey(_) => None,
        }
    }
}

impl Index {
    /// Whether it belongs to an exclusion constraint.
    pub fn is_exclusion(&self) -> bool {
        self.columns.first().is_some_and(|key| key.exclusion.is_some())
    }

    /// Whether it refuses rows because of other rows.
    pub fn refuses_conflicts(&self) -> bool {
        self.unique || self.is_exclusion()
    }
}

impl Table {
    /// The constraint to which an index belongs.
    pub fn constraint_of(&self, index: IndexId) -> Option<&Constraint> {
        self.constraints.iter().find(|constraint| constraint.kind.own_index() == Some(index))
    }

    /// The indexes of the table's exclusion constraints.
    pub fn exclusions(&self) -> impl Iterator<Item = &Index> {
        self.indexes.iter().filter(|index| index.is_exclusion())
    }

    /// The type of a key's column or expression.
    pub fn type_of_key(&self, key: &KeyColumn) -> SqlType {
        match &key.expression {
            Some(text) => text.ty.clone(),
            None => {
                let column = self.columns.iter().find(|column| column.id == key.column);
                column.map_or(SqlType::Text, |column| column.ty.clone())
            }
        }
    }

    /// The positions of the keys by which an index sorts its rows, the most significant first. In a gist index, the keys that are
    /// compared for equality come before the ranges, and lexemes, trigrams, figures and multiranges have no order.
    pub fn sort_keys(&self, index: &Index) -> Vec<usize> {
        use ExclusionOperator::{Equal, Overlaps};
        let rank = |key: &KeyColumn| match (key.exclusion, self.type_of_key(key)) {
            _ if key.class.as_deref() == Some("gist_trgm_ops") => None,
            (_, SqlType::Tsvector | SqlType::Geometry(_) | SqlType::Multirange(_)) => None,
            (None | Some(Overlaps), SqlType::Range(_)) => Some(1),
            (None | Some(Equal), _) => Some(0),
            (Some(Overlaps), _) => Some(2),
            (Some(_), _) => Some(3),
        };
        match index.method {
            IndexMethod::BTree => (0..index.columns.len()).collect(),
            IndexMethod::Hash if index.is_exclusion() => vec![0],
            IndexMethod::Gist | IndexMethod::SpGist => {
                let keys = index.columns.iter().enumerate();
                let mut ranked: Vec<_> = keys.filter_map(|(at, key)| Some((rank(key)?, at))).collect();
                ranked.sort_unstable();
                ranked.into_iter().map(|(_, at)| at).collect()
            }
            _ => Vec::new(),
        }
    }
}
