//! Partition keys, bounds and partition constraints as PostgreSQL prints them.

use crate::context::CatalogContext;
use crate::context::names::quote_ident;
use crate::deparse::{column_name, index_key_text, key_name};
use arrow::array::{ArrayRef, StringArray};
use quiver_base::{ColumnId, SqlType};
use quiver_catalog::{BoundValue, KeyColumn, PartitionBound, PartitionStrategy, RangeEdge, Table};
use quiver_types::catalog::Collation;
use quiver_types::{CastContext, CastStyle, cast_array, is_text, to_text_array};
use std::sync::Arc;

/// The keys of a partitioned table as error messages name them.
pub fn partition_key_names(table: &Table) -> Vec<String> {
    table.partition_keys().iter().map(|key| key_name(table, key, true)).collect()
}

/// `pg_get_partkeydef`: `RANGE (a, lower(b))`.
pub(super) fn key_definition(table: &Table) -> Option<String> {
    let strategy = match table.partitioning.as_ref()?.strategy {
        PartitionStrategy::Range => "RANGE",
        PartitionStrategy::List => "LIST",
        PartitionStrategy::Hash => "HASH",
    };
    // Ranges use byte order, so a key over a column with a linguistic collation must have been declared with a bytewise one.
    let has_language = |id: &ColumnId| {
        let collation =
            table.columns.iter().find(|column| column.id == *id).and_then(|it| it.collation.as_deref());
        collation.and_then(Collation::stored).is_some_and(|it| it.language_tag().is_some())
    };
    let shown = |(key, ty): (&KeyColumn, SqlType)| {
        let read = key.expression.as_ref().map_or(std::slice::from_ref(&key.column), |text| &text.columns);
        let is_collated = strategy == "RANGE" && is_text(&ty) && read.iter().any(has_language);
        let collation = key.collation.as_deref().or(is_collated.then_some("C"));
        let collation = collation.map(|name| format!("COLLATE {}", quote_ident(name)));
        [Some(key_name(table, key, false)), collation, key.class.clone()]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(" ")
    };
    let keys: Vec<String> =
        table.partition_keys().iter().zip(table.partition_key_types()).map(shown).collect();
    Some(format!("{strategy} ({})", keys.join(", ")))
}

/// A value as a constant. Times are shown as `style` says. `with_type` adds a cast wherever the constant alone would have another
/// type.
fn constant(value: &BoundValue, ty: &SqlType, style: &CastStyle, with_type: bool) -> String {
    let restyled = || {
        let stored: ArrayRef = Arc::new(StringArray::from(vec![value.text.as_str()]));
        let typed = cast_array(&stored, &SqlType::Text, ty, CastContext::Explicit, &CastStyle::utc()).ok()?;
        Some(to_text_array(&typed, ty, style).ok()?.value(0).to_owned())
    };
    let text = match ty {
        SqlType::Enum(labels) => {
            value.enum_number().and_then(|number| labels.label(number)).map(str::to_owned)
        }
        SqlType::Date | SqlType::Timestamp(_) | SqlType::Timestamptz(_) | SqlType::Interval(_) => restyled(),
        _ => None,
    };
    let text = text.unwrap_or_else(|| value.text.clone());
    let begins_with_digit = text.starts_with(|first: char| first.is_ascii_digit());
    let is_bare = match ty {
        SqlType::Bool => true,
        SqlType::Int4 => begins_with_digit,
        SqlType::Numeric(_) => begins_with_digit && text.contains('.'),
        _ => false,
    };
    let text = if is_bare { text } else { format!("'{}'", text.replace('\'', "''")) };
    let needs_type = !is_bare || matches!(ty, SqlType::Numeric(Some(_)));
    if with_type && needs_type { format!("{text}::{ty}") } else { text }
}

/// One side of a range: `(1, MAXVALUE)`.
pub fn bound_values_text(edges: &[RangeEdge], types: &[SqlType], style: &CastStyle) -> String {
    let text = |(edge, ty): (&RangeEdge, &SqlType)| match edge {
        RangeEdge::Min => "MINVALUE".to_owned(),
        RangeEdge::Value(value) => constant(value, ty, style, false),
        RangeEdge::Max => "MAXVALUE".to_owned(),
    };
    format!("({})", edges.iter().zip(types).map(text).collect::<Vec<_>>().join(", "))
}

fn session_style(context: &CatalogContext) -> CastStyle {
    CastStyle { output: context.settings.output_style(), ..CastStyle::utc() }
}

/// `pg_class.relpartbound`, which `pg_get_expr` gives back.
pub(crate) fn bound_text(context: &CatalogContext, table: &Table) -> Option<String> {
    let types = context.database.ancestors(table).next()?.partition_key_types();
    let style = session_style(context);
    Some(match &table.partition_of.as_ref()?.bound {
        PartitionBound::Default => "DEFAULT".to_owned(),
        PartitionBound::List(values) => {
            let text = |value: &Option<BoundValue>| {
                value.as_ref().map_or_else(|| "NULL".to_owned(), |it| constant(it, &types[0], &style, false))
            };
            format!("FOR VALUES IN ({})", values.iter().map(text).collect::<Vec<_>>().join(", "))
        }
        PartitionBound::Range { from, to } => {
            let [from, to] = [from, to].map(|edges| bound_values_text(edges, &types, &style));
            format!("FOR VALUES FROM {from} TO {to}")
        }
        PartitionBound::Hash { modulus, remainder } => {
            format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
        }
    })
}

/// `pg_get_partition_constraintdef`: the conditions of all levels above a partition, from the root down. `None` if there are
/// none.
pub(super) fn constraint_definition(context: &CatalogContext, table: &Table) -> Option<String> {
    let (style, mut conditions, mut partition) = (session_style(context), Vec::new(), table);
    for parent in context.database.ancestors(table) {
        let level = Level { parent, types: parent.partition_key_types(), style: &style };
        conditions.splice(..0, level.conditions(context, &partition.partition_of.as_ref()?.bound));
        partition = parent;
    }
    joined(conditions, "AND")
}

fn joined(mut conditions: Vec<String>, word: &str) -> Option<String> {
    if conditions.len() < 2 {
        conditions.pop()
    } else {
        Some(format!("({})", conditions.join(&format!(" {word} "))))
    }
}

/// Prints conditions on the keys of one partitioned table.
struct Level<'a> {
    parent: &'a Table,
    types: Vec<SqlType>,
    style: &'a CastStyle,
}

impl Level<'_> {
    fn key(&self, at: usize) -> String {
        let key = &self.parent.partition_keys()[at];
        index_key_text(self.parent, key).unwrap_or_else(|| quote_ident(column_name(self.parent, key.column)))
    }

    /// A key as the operand of a comparison.
    fn operand(&self, at: usize) -> String {
        if matches!(self.types[at], SqlType::Varchar(_)) {
            format!("({})::text", self.key(at))
        } else {
            self.key(at)
        }
    }

    fn comparison(&self, at: usize, operator: &str, value: &BoundValue) -> String {
        format!("({} {operator} {})", self.operand(at), constant(value, &self.types[at], self.style, true))
    }

    fn not_null(&self) -> Vec<String> {
        (0..self.types.len()).map(|at| format!("({} IS NOT NULL)", self.key(at))).collect()
    }

    fn conditions(&self, context: &CatalogContext, bound: &PartitionBound) -> Vec<String> {
        match bound {
            PartitionBound::List(values) => {
                self.of_list(values.iter().flatten().collect(), values.contains(&None))
            }
            PartitionBound::Range { from, to } => [self.not_null(), self.of_range(from, to)].concat(),
            PartitionBound::Hash { modulus, remainder } => {
                let keys = (0..self.types.len()).map(|at| self.key(at)).collect::<Vec<_>>().join(", ");
                vec![format!(
                    "satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {keys})",
                    self.parent.id
                )]
            }
            PartitionBound::Default => {
                Vec::from_iter(joined(self.of_others(context), "AND").map(|others| format!("(NOT {others})")))
            }
        }
    }

    /// The conditions under which a row belongs to some partition other than the default.
    fn of_others(&self, context: &CatalogContext) -> Vec<String> {
        let members =
            context.database.partition_directory(self.parent.id).into_iter().flat_map(|it| it.members());
        let (mut listed, mut has_null, mut ranges) = (Vec::new(), false, Vec::new());
        for place in members.filter_map(|member| member.partition_of.as_ref()) {
            match &place.bound {
                PartitionBound::List(values) => {
                    listed.extend(values.iter().flatten());
                    has_null |= values.contains(&None);
                }
                PartitionBound::Range { from, to } => {
                    ranges.push(joined(self.of_range(from, to), "AND").unwrap_or_else(|| "true".to_owned()));
                }
                PartitionBound::Default | PartitionBound::Hash { .. } => {}
            }
        }
        listed.sort_by(|a, b| a.compare(b));
        match joined(ranges, "OR") {
            Some(ranges) => [self.not_null(), vec![ranges]].concat(),
            None if listed.is_empty() && !has_null => Vec::new(),
            None => self.of_list(listed, has_null),
        }
    }

    fn of_list(&self, values: Vec<&BoundValue>, has_null: bool) -> Vec<String> {
        let equals = match values.as_slice() {
            [] => None,
            [only] => Some(self.comparison(0, "=", only)),
            _ if self.types[0].is_array() => {
                joined(values.iter().map(|it| self.comparison(0, "=", it)).collect(), "OR")
            }
            _ => {
                let items: Vec<String> =
                    values.iter().map(|it| constant(it, &self.types[0], self.style, true)).collect();
                let array = format!("ARRAY[{}]", items.join(", "));
                let array = if matches!(self.types[0], SqlType::Varchar(_)) {
                    format!("({array})::text[]")
                } else {
                    array
                };
                Some(format!("({} = ANY ({array}))", self.operand(0)))
            }
        };
        if !has_null {
            return self.not_null().into_iter().chain(equals).collect();
        }
        let is_null = format!("({} IS NULL)", self.key(0));
        Vec::from_iter(joined(std::iter::once(is_null).chain(equals).collect(), "OR"))
    }

    /// Equalities for the leading keys in which both bounds agree, then a condition for each bound.
    fn of_range(&self, from: &[RangeEdge], to: &[RangeEdge]) -> Vec<String> {
        let equality = |(at, edges): (usize, (&RangeEdge, &RangeEdge))| match edges {
            (RangeEdge::Value(low), RangeEdge::Value(high)) if low.compare(high).is_eq() => {
                Some(self.comparison(at, "=", low))
            }
            _ => None,
        };
        let mut conditions: Vec<String> = from.iter().zip(to).enumerate().map_while(equality).collect();
        let first = conditions.len();
        conditions.extend(self.of_edges(from, first, |next| {
            if matches!(next, None | Some(RangeEdge::Min)) { ">=" } else { ">" }
        }));
        conditions.extend(
            self.of_edges(to, first, |next| if matches!(next, Some(RangeEdge::Max)) { "<=" } else { "<" }),
        );
        conditions
    }

    /// Compares the keys from `first` on with one bound, in lexicographic order. The operator for a key depends on the edge after
    /// it.
    fn of_edges(
        &self,
        edges: &[RangeEdge],
        first: usize,
        operator: fn(Option<&RangeEdge>) -> &'static str,
    ) -> Option<String> {
        let (mut equalities, mut alternatives) = (Vec::new(), Vec::new());
        for (at, edge) in edges.iter().enumerate().skip(first) {
            let RangeEdge::Value(value) = edge else { break };
            let last = self.comparison(at, operator(edges.get(at + 1)), value);
            alternatives.extend(joined(equalities.iter().cloned().chain([last]).collect(), "AND"));
            equalities.push(self.comparison(at, "=", value));
        }
        joined(alternatives, "OR")
    }
}
