//! Keeps accepting the DDL of other SQL dialects that released versions accepted, such as `CREATE TABLE t LIKE s` and
//! `CREATE INDEX ON t (a + 1)`. A statement that PostgreSQL's grammar refuses is parsed with sqlparser, and its tree is
//! converted.

use super::drop::column_target;
use crate::admin::RoleSpec;
use crate::ddl::{
    AlterRelation, ColumnAction, ColumnConstraint, ColumnDefinition, CommentTarget, ConstraintDefinition,
    CreateExtension, CreateIndex, CreateSchema, CreateTable, CreateView, Ddl, DropObjects,
    ForeignKeyDefinition, KeyDefinition, LabelPosition, Like, LikeOptions, ObjectKind, RelationKind,
    SequenceOption, TableAction, TableConstraint, TableElement, TableQuery, TableSource, Truncate,
    TypeChange,
};
use crate::dialect::Reading;
use crate::extensions::Extensions;
use crate::text::Source;
use crate::{Parameter, at_word, folded, query};
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, ObjectName, Statement};
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_catalog::ReferentialAction;

/// Returns `None` if sqlparser refuses the statement, or if no released version has run it.
pub(super) fn parse(source: Source<'_>, first_word: &str) -> Option<Ddl> {
    if !matches!(first_word, "create" | "alter" | "drop" | "truncate" | "comment") {
        return None;
    }
    let mut tokens = source.tokens.to_vec();
    let mut words = tokens.iter_mut().filter(|token| !matches!(token.token, Token::Whitespace(_)));
    if let Some(kind) = words.nth(1).filter(|token| at_word(token, "collection")) {
        kind.token = Token::make_keyword("TABLE");
    }
    let statement = query::attempt(
        source,
        tokens,
        &mut Extensions::default(),
        |parser| parser.parse_statement(),
        Reading::Lenient,
    );
    convert(source, statement.ok()?)
}

fn convert(source: Source<'_>, statement: Statement) -> Option<Ddl> {
    Some(match statement {
        Statement::CreateTable(create) => Ddl::CreateTable(table(create)?),
        Statement::CreateIndex(create) => Ddl::CreateIndex(index(source, create)?),
        Statement::CreateView(create) => Ddl::CreateView(view(create)?),
        Statement::CreateSchema {
            schema_name: ast::SchemaName::Simple(name),
            if_not_exists,
            clone: None,
            ..
        } => {
            let [part] = name.0.as_slice() else { return None };
            let name = Some(part.as_ident()?.clone());
            Ddl::CreateSchema(CreateSchema { name, owner: None, if_not_exists, elements: Vec::new() })
        }
        Statement::CreateExtension(ast::CreateExtension { name, if_not_exists, schema, version, .. }) => {
            Ddl::CreateExtension(CreateExtension {
                name,
                if_not_exists,
                schema,
                version: version.map(|it| it.value),
            })
        }
        Statement::CreateType {
            name,
            representation: Some(ast::UserDefinedTypeRepresentation::Enum { labels }),
        } => Ddl::CreateEnum { name, labels: labels.into_iter().map(|label| label.value).collect() },
        Statement::AlterType(alter) => Ddl::AlterType(alter.name, type_change(alter.operation)),
        Statement::AlterTable(alter) => Ddl::AlterRelation(AlterRelation {
            kind: RelationKind::Table,
            only: follows_only(source, &alter.name),
            name: alter.name,
            if_exists: alter.if_exists,
            actions: all(alter.operations, action)?.concat(),
        }),
        Statement::AlterIndex { name, operation: ast::AlterIndexOperation::RenameIndex { index_name } } => {
            let actions = vec![TableAction::Rename(last_part(&index_name)?)];
            Ddl::AlterRelation(AlterRelation {
                kind: RelationKind::Index,
                name,
                if_exists: false,
                only: false,
                actions,
            })
        }
        Statement::Drop { object_type, if_exists, names, cascade, .. } => {
            let kind = object_kind(&object_type.to_string())?;
            Ddl::Drop(DropObjects { kind, names, if_exists, cascade, concurrently: false })
        }
        Statement::Truncate(truncate) if truncate.partitions.is_none() => Ddl::Truncate(Truncate {
            tables: truncate
                .table_names
                .iter()
                .map(|it| (it.name.clone(), follows_only(source, &it.name)))
                .collect(),
            restart_identity: truncate.identity == Some(ast::TruncateIdentityOption::Restart),
            cascade: truncate.cascade == Some(ast::CascadeOption::Cascade),
        }),
        Statement::Comment { object_type: ast::CommentObject::Column, object_name, comment, .. } => {
            Ddl::Comment(column_target(&object_name).ok()?, comment)
        }
        Statement::Comment { object_type, object_name, comment, .. } => {
            Ddl::Comment(CommentTarget::Object(object_kind(&object_type.to_string())?, object_name), comment)
        }
        _ => return None,
    })
}

fn all<T, U>(items: impl IntoIterator<Item = T>, convert: impl FnMut(T) -> Option<U>) -> Option<Vec<U>> {
    items.into_iter().map(convert).collect()
}

fn last_part(name: &ObjectName) -> Option<Ident> {
    name.0.last()?.as_ident().cloned()
}

/// Whether ONLY precedes a name in the statement. sqlparser does not get to see that word.
fn follows_only(source: Source<'_>, name: &ObjectName) -> bool {
    let start = name.0.first().and_then(|part| part.as_ident()).map(|ident| ident.span.start);
    let before = source.tokens.iter().take_while(|token| Some(token.span.start) < start);
    let word = before.filter(|token| !matches!(token.token, Token::Whitespace(_) | Token::LParen)).last();
    word.is_some_and(|word| at_word(word, "only"))
}

fn object_kind(keyword: &str) -> Option<ObjectKind> {
    use ObjectKind::{Domain, Extension, Index, Schema, Sequence, Table, Type, View};
    [Table, View, Index, Sequence, Schema, Type, Domain, Extension]
        .into_iter()
        .find(|kind| kind.keyword() == keyword)
}

fn table(create: ast::CreateTable) -> Option<CreateTable> {
    let is_partitioned = create.partition_by.is_some() || create.partition_of.is_some();
    if create.temporary || create.inherits.is_some() || is_partitioned {
        return None;
    }
    let mut elements = Vec::new();
    if let Some(ast::CreateTableLikeKind::Parenthesized(like) | ast::CreateTableLikeKind::Plain(like)) =
        create.like
    {
        let defaults = like.defaults == Some(ast::CreateTableLikeDefaults::Including);
        let including = LikeOptions { defaults, ..LikeOptions::default() };
        elements.push(TableElement::Like(Like { source: like.name, including }));
    }
    let column_names = create.columns.iter().map(|column| column.name.clone()).collect();
    if create.query.is_none() {
        elements.extend(all(create.columns, column)?.into_iter().map(TableElement::Column));
    }
    elements.extend(all(create.constraints, constraint)?.into_iter().map(TableElement::Constraint));
    Some(CreateTable {
        name: create.name,
        if_not_exists: create.if_not_exists,
        elements,
        partition_of: None,
        of_type: None,
        partition_by: None,
        kind: crate::ddl::TableKind::Ordinary,
        on_commit: None,
        parameters: with_options(create.table_options)?,
        query: create.query.map(|query| TableQuery {
            column_names,
            source: TableSource::Query(query),
            with_data: true,
        }),
    })
}

fn with_options(options: ast::CreateTableOptions) -> Option<Vec<Parameter>> {
    let ast::CreateTableOptions::With(options) = options else { return Some(Vec::new()) };
    all(options, |option| match option {
        ast::SqlOption::KeyValue { key, value } => parameter(&key, Some(&value)),
        _ => None,
    })
}

fn parameter(name: &Ident, value: Option<&Expr>) -> Option<Parameter> {
    let value = match value {
        None => None,
        Some(Expr::Identifier(word)) => Some(folded(word)),
        Some(Expr::Value(constant)) => {
            Some(constant.value.clone().into_string().unwrap_or_else(|| constant.to_string()))
        }
        Some(signed @ Expr::UnaryOp { .. }) => Some(signed.to_string()),
        Some(_) => return None,
    };
    Some(Parameter { namespace: None, name: folded(name), value })
}

fn column(definition: ast::ColumnDef) -> Option<ColumnDefinition> {
    use ast::ColumnOption as O;
    let mut constraints = Vec::new();
    for ast::ColumnOptionDef { name, option } in definition.options {
        let columns = vec![definition.name.clone()];
        let of_table = |definition| {
            ColumnConstraint::Table(TableConstraint { name, definition, not_valid: false, no_inherit: false })
        };
        let key = |primary, nulls_equal| {
            ConstraintDefinition::Key(KeyDefinition {
                primary,
                nulls_equal,
                columns: columns.clone(),
                ..KeyDefinition::default()
            })
        };
        constraints.push(match option {
            O::Collation(collation) => ColumnConstraint::Collate(collation),
            O::Null => ColumnConstraint::Null,
            O::NotNull => ColumnConstraint::NotNull,
            O::Default(value) => ColumnConstraint::Default(value),
            O::Generated { generation_expr: Some(value), .. } => ColumnConstraint::Generated(value),
            O::Generated { generated_as, sequence_options, .. } => ColumnConstraint::Identity {
                always: generated_as == ast::GeneratedAs::Always,
                options: all(sequence_options.unwrap_or_default(), sequence_option)?,
            },
            O::PrimaryKey(_) => of_table(key(true, false)),
            O::Unique(unique) => {
                of_table(key(false, unique.nulls_distinct == ast::NullsDistinctOption::NotDistinct))
            }
            O::Check(check) => of_table(ConstraintDefinition::Check(check.expr)),
            O::ForeignKey(key) => of_table(foreign_key(ast::ForeignKeyConstraint { columns, ..key })?),
            _ => return None,
        });
    }
    Some(ColumnDefinition {
        name: definition.name,
        data_type: definition.data_type,
        settings: Vec::new(),
        constraints,
    })
}

fn sequence_option(option: ast::SequenceOptions) -> Option<SequenceOption> {
    use ast::SequenceOptions as O;
    let integer = |value: Expr| value.to_string().parse::<i64>().ok();
    let bound = |value: Option<Expr>| value.map_or(Some(None), |value| integer(value).map(Some));
    Some(match option {
        O::IncrementBy(value, _) => SequenceOption::Increment(integer(value)?),
        O::MinValue(value) => SequenceOption::Min(bound(value)?),
        O::MaxValue(value) => SequenceOption::Max(bound(value)?),
        O::StartWith(value, _) => SequenceOption::Start(integer(value)?),
        O::Cache(value) => SequenceOption::Cache(integer(value)?),
        O::Cycle(no) => SequenceOption::Cycle(!no),
    })
}

fn constraint(constraint: ast::TableConstraint) -> Option<TableConstraint> {
    use ast::TableConstraint as C;
    let key = |primary, nulls_equal, columns: Vec<ast::IndexColumn>| {
        let columns = all(columns, |item| match item.column.expr {
            Expr::Identifier(name) => Some(name),
            _ => None,
        })?;
        Some(ConstraintDefinition::Key(KeyDefinition {
            primary,
            nulls_equal,
            columns,
            ..KeyDefinition::default()
        }))
    };
    let (name, definition) = match constraint {
        C::PrimaryKey(it) => (it.name, key(true, false, it.columns)?),
        C::Unique(it) => {
            (it.name, key(false, it.nulls_distinct == ast::NullsDistinctOption::NotDistinct, it.columns)?)
        }
        C::Check(it) => (it.name, ConstraintDefinition::Check(it.expr)),
        C::ForeignKey(it) => (it.name.clone(), foreign_key(it)?),
        C::PrimaryKeyUsingIndex(it) => (
            it.name,
            ConstraintDefinition::KeyOfIndex {
                primary: true,
                index: it.index_name,
                deferral: Default::default(),
            },
        ),
        C::UniqueUsingIndex(it) => (
            it.name,
            ConstraintDefinition::KeyOfIndex {
                primary: false,
                index: it.index_name,
                deferral: Default::default(),
            },
        ),
        C::Index(_) | C::FulltextOrSpatial(_) => return None,
    };
    Some(TableConstraint { name, definition, not_valid: false, no_inherit: false })
}

fn foreign_key(key: ast::ForeignKeyConstraint) -> Option<ConstraintDefinition> {
    use ast::ConstraintReferenceMatchKind::{Full, Partial};
    let action = |action| match action {
        None | Some(ast::ReferentialAction::NoAction) => ReferentialAction::NoAction,
        Some(ast::ReferentialAction::Restrict) => ReferentialAction::Restrict,
        Some(ast::ReferentialAction::Cascade) => ReferentialAction::Cascade,
        Some(ast::ReferentialAction::SetNull) => ReferentialAction::SetNull,
        Some(ast::ReferentialAction::SetDefault) => ReferentialAction::SetDefault,
    };
    let timing = key.characteristics.unwrap_or_default();
    let deferred = timing.initially == Some(ast::DeferrableInitial::Deferred);
    let deferrable = timing.deferrable.unwrap_or(deferred);
    if key.match_kind == Some(Partial) || timing.enforced == Some(false) || (deferred && !deferrable) {
        return None;
    }
    Some(ConstraintDefinition::ForeignKey(ForeignKeyDefinition {
        columns: key.columns,
        table: key.foreign_table,
        referenced: key.referred_columns,
        match_full: key.match_kind == Some(Full),
        on_delete: action(key.on_delete),
        set_columns: Vec::new(),
        on_update: action(key.on_update),
        deferrable,
        deferred,
    }))
}

fn action(operation: ast::AlterTableOperation) -> Option<Vec<TableAction>> {
    use ast::AlterTableOperation as O;
    let cascades = |behavior| behavior == Some(ast::DropBehavior::Cascade);
    Some(vec![match operation {
        O::DropColumn { column_names, if_exists, drop_behavior, .. } => {
            let cascade = cascades(drop_behavior);
            return all(column_names, |name| Some(TableAction::DropColumn { name, if_exists, cascade }));
        }
        O::AddColumn { if_not_exists, column_def, .. } => {
            TableAction::AddColumn { definition: column(column_def)?, if_not_exists }
        }
        O::AddConstraint { constraint: added, not_valid } => {
            TableAction::AddConstraint(TableConstraint { not_valid, ..constraint(added)? })
        }
        O::DropConstraint { if_exists, name, drop_behavior } => {
            TableAction::DropConstraint { name, if_exists, cascade: cascades(drop_behavior) }
        }
        O::AlterColumn { column_name, op } => TableAction::AlterColumn(column_name, column_action(op)?),
        O::RenameColumn { old_column_name: old, new_column_name: new } => {
            TableAction::RenameColumn { old, new }
        }
        O::RenameConstraint { old_name: old, new_name: new } => TableAction::RenameConstraint { old, new },
        O::RenameTable {
            table_name: ast::RenameTableNameKind::To(name) | ast::RenameTableNameKind::As(name),
        } => TableAction::Rename(last_part(&name)?),
        O::ValidateConstraint { name } => TableAction::ValidateConstraint(name),
        O::OwnerTo { new_owner: ast::Owner::Ident(name) } => {
            TableAction::Owner(RoleSpec::Named(folded(&name)))
        }
        _ => return None,
    }])
}

fn column_action(operation: ast::AlterColumnOperation) -> Option<ColumnAction> {
    use ast::AlterColumnOperation as O;
    Some(match operation {
        O::SetNotNull => ColumnAction::SetNotNull,
        O::DropNotNull => ColumnAction::DropNotNull,
        O::SetDefault { value } => ColumnAction::SetDefault(Box::new(value)),
        O::DropDefault => ColumnAction::DropDefault,
        O::SetDataType { data_type, using, .. } => {
            ColumnAction::SetType { data_type, collation: None, using: using.map(Box::new) }
        }
        O::AddGenerated { generated_as, sequence_options } => ColumnAction::AddIdentity {
            always: generated_as != Some(ast::GeneratedAs::ByDefault),
            options: all(sequence_options.unwrap_or_default(), sequence_option)?,
        },
    })
}

fn index(source: Source<'_>, create: ast::CreateIndex) -> Option<CreateIndex> {
    let trailing = create.index_options.into_iter().find_map(|option| match option {
        ast::IndexOption::Using(method) => Some(method),
        ast::IndexOption::Comment(_) => None,
    });
    let method = match create.using.or(trailing) {
        None => "btree".to_owned(),
        Some(ast::IndexType::Custom(name)) => folded(&name),
        Some(other) => other.to_string().to_lowercase(),
    };
    let parameters = all(&create.with, |option| match option {
        Expr::Identifier(name) => parameter(name, None),
        Expr::BinaryOp { left, op: ast::BinaryOperator::Eq, right } => match &**left {
            Expr::Identifier(name) => parameter(name, Some(right)),
            _ => None,
        },
        _ => None,
    })?;
    Some(CreateIndex {
        name: create.name.as_ref().and_then(last_part),
        only: follows_only(source, &create.table_name),
        table: create.table_name,
        unique: create.unique,
        concurrently: create.concurrently,
        if_not_exists: create.if_not_exists,
        method,
        columns: create.columns,
        class_parameters: Vec::new(),
        include: create.include,
        nulls_equal: create.nulls_distinct == Some(false),
        parameters,
        predicate: create.predicate,
    })
}

fn view(create: ast::CreateView) -> Option<CreateView> {
    if create.materialized || create.temporary || create.with_no_schema_binding || create.to.is_some() {
        return None;
    }
    Some(CreateView {
        name: create.name,
        or_replace: create.or_replace || create.or_alter,
        if_not_exists: create.if_not_exists,
        columns: create.columns.into_iter().map(|column| column.name).collect(),
        parameters: with_options(create.options)?,
        query: create.query,
    })
}

fn type_change(operation: ast::AlterTypeOperation) -> TypeChange {
    match operation {
        ast::AlterTypeOperation::Rename(rename) => TypeChange::Rename(rename.new_name),
        ast::AlterTypeOperation::RenameValue(it) => {
            TypeChange::RenameValue { from: it.from.value, to: it.to.value }
        }
        ast::AlterTypeOperation::AddValue(add) => TypeChange::AddValue {
            label: add.value.value,
            if_not_exists: add.if_not_exists,
            position: add.position.map(|position| match position {
                ast::AlterTypeAddValuePosition::Before(label) => LabelPosition::Before(label.value),
                ast::AlterTypeAddValuePosition::After(label) => LabelPosition::After(label.value),
            }),
        },
    }
}
