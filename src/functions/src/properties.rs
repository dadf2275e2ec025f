//! The properties of each scalar function that planning and routing depend on, as PostgreSQL records them in `pg_proc`.
//!
//! A function that is not named here gets the cautious defaults: it can fail, and its result is never reused in a later statement unless
//! it is immutable. Volatility is part of a function's signature, and strictness comes from PostgreSQL's catalog.

use crate::ordering::is_key_function;
use crate::pgvector::{Distance, Measure, VECTOR_VIEW};
use crate::recipe::{Recipe, Symbol};
use crate::{Function, MAXSIM, PgCast};
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quiver_types::catalog::is_strict as is_strict_in_catalog;

/// The properties of one function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Properties {
    /// For which arguments a call raises an error.
    pub fails: Fails,
    /// The inputs that the result depends on.
    pub reads: Reads,
    /// How a call affects other calls.
    pub effect: Effect,
    /// Whether a call can block for long, as for a lock.
    pub waits: bool,
    /// Whether a call writes, or reads state that only the leader has.
    pub needs_leader: bool,
}

/// For which arguments a function raises an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fails {
    /// It returns a value or NULL for all arguments.
    Never,
    /// Only if the result is beyond the range of its type.
    OutOfRange,
    /// As `OutOfRange`, and if its second argument is zero.
    OnZeroDivisor,
    /// As `OutOfRange`, and if a later argument, such as a pattern, is invalid. That does not depend on the first argument.
    OnInvalidOption,
    /// If a unit or a time zone is invalid. These are all its arguments but the second.
    OnInvalidUnit,
    /// It can fail on ordinary values too.
    Often,
}

/// The inputs that the result of a function depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    /// Its arguments alone.
    Arguments,
    /// Also the session's time zone, output formats and search path, or the definitions in the catalog. A statement
    /// is analysed again when these change.
    Style,
    /// As `Style`, but the function holds the labels of enums, and reads the clock if a text has a word such as `now`.
    Input,
    /// Also state that is fixed during a statement, such as the current user. The function reads that state when it is called, so a
    /// cached plan can call it once for each execution.
    Statement,
    /// Also the rows of a table at the statement's snapshot, which a cached plan is given for each execution.
    Snapshot,
    /// Anything else, such as the size of a table.
    Anything,
}

/// How a call of a function affects other calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It does not affect them.
    None,
    /// It changes something, so the number and the order of calls matter.
    Changes,
}

const DEFAULT: Properties = Properties {
    fails: Fails::Often,
    reads: Reads::Anything,
    effect: Effect::None,
    waits: false,
    needs_leader: false,
};
const INFALLIBLE: Properties = Properties { fails: Fails::Never, ..DEFAULT };
const OUT_OF_RANGE: Properties = Properties { fails: Fails::OutOfRange, ..DEFAULT };
const ON_INVALID_OPTION: Properties = Properties { fails: Fails::OnInvalidOption, ..DEFAULT };
const ON_LEADER: Properties = Properties { needs_leader: true, ..DEFAULT };

impl Properties {
    /// The properties of a function in a plan.
    pub fn of(function: &ScalarUDF) -> Properties {
        let inner = function.inner();
        let recipe = inner.downcast_ref::<Function>().and_then(|own| own.recipe.as_ref());
        let properties = if let Some(of_family) = recipe.and_then(Properties::of_family) {
            of_family
        } else if inner.is::<Distance>() || inner.is::<Measure>() || inner.name() == MAXSIM {
            OUT_OF_RANGE
        } else if inner.name() == VECTOR_VIEW || Self::is_list_test(function) {
            INFALLIBLE
        } else if inner.downcast_ref::<PgCast>().is_some_and(PgCast::is_by_style) {
            Properties { reads: Reads::Style, ..DEFAULT }
        } else if inner.downcast_ref::<PgCast>().is_some_and(|cast| !cast.reads_date()) {
            Properties { reads: Reads::Input, ..DEFAULT }
        } else {
            Properties::named(function.name())
        };
        match function.signature().volatility {
            Volatility::Immutable => Properties { reads: Reads::Arguments, ..properties },
            Volatility::Volatile => Properties { reads: Reads::Anything, ..properties },
            Volatility::Stable => properties,
        }
    }

    /// Whether a call returns NULL if any argument is NULL.
    pub fn is_strict(function: &ScalarUDF) -> bool {
        let Some(own) = function.inner().downcast_ref::<Function>() else {
            return function.is_strict()
                || function.inner().is::<PgCast>()
                || is_strict_in_catalog(function.name());
        };
        match own.recipe {
            // The result for an empty array does not depend on the other operand.
            Some(Recipe::CompareArray(..)) => false,
            Some(
                Recipe::Extract(..)
                | Recipe::FirstInstant(..)
                | Recipe::Key(_)
                | Recipe::Label(_)
                | Recipe::Neighbour(..)
                | Recipe::OneZero
                | Recipe::TrimmedJsonb
                | Recipe::TypedAs(_),
            ) => true,
            _ => own.strict || own.operator.is_some() || is_key_function(&own.name),
        }
    }

    /// Whether a call runs the body of a user-defined function, which may read any table.
    pub fn is_user_defined(function: &ScalarUDF) -> bool {
        function.name().starts_with("user_function ")
    }

    /// The alias of such a call if its function is STABLE or IMMUTABLE.
    pub const DECLARED_STABLE: &str = "stable user_function";
    /// The alias of a user-defined function that changes a setting for its caller.
    pub const CHANGES_SETTING: &str = "changes a setting";
    /// The alias of a user-defined function that may read a setting which an earlier part of the statement changes.
    pub const READS_CHANGED_SETTING: &str = "reads a changed setting";

    /// The alias of the executor's test against the set of a long constant list, whose name varies with the list.
    pub const LIST_TEST: &str = "list test";

    fn is_list_test(function: &ScalarUDF) -> bool {
        function.aliases().iter().any(|alias| alias == Self::LIST_TEST)
    }

    /// The alias of a `row_number()` whose values only have to differ.
    pub const ROW_IDENTITY: &str = "row identity";

    /// Whether a call of a user-defined function gives the same result throughout a statement. The plan still treats it as volatile, to
    /// keep it out of storage's threads.
    pub fn is_declared_stable(function: &ScalarUDF) -> bool {
        function.aliases().iter().any(|alias| alias == Self::DECLARED_STABLE)
    }

    /// Whether a call may give another value, or have effects, when it is made again in the same statement.
    pub fn varies_in_statement(function: &ScalarUDF) -> bool {
        function.signature().volatility == Volatility::Volatile && !Self::is_declared_stable(function)
    }

    /// Whether a call may be made again if its result was discarded, because it has certainly changed nothing.
    pub fn is_repeatable(function: &ScalarUDF) -> bool {
        function.signature().volatility != Volatility::Volatile
            || matches!(
                function.name(),
                "array_sample"
                    | "array_shuffle"
                    | "clock_timestamp"
                    | "gen_random_uuid"
                    | "random"
                    | "random_normal"
                    | "uuid_generate_v4"
            )
    }

    /// Whether a function may see a row that its caller must not: it raises no error at all, and its result is not much larger than its
    /// arguments. This asks more than [`Fails::Never`], which tolerates errors such as a result that is too long.
    #[rustfmt::skip]
    pub fn is_leakproof(function: &ScalarUDF) -> bool {
        match function.inner().downcast_ref::<Function>().and_then(|own| own.recipe.as_ref()) {
            Some(Recipe::TypedAs(_) | Recipe::Key(_) | Recipe::Neighbour(..) | Recipe::TrimmedJsonb) => true,
            Some(Recipe::CompareArray(Symbol(operator), _)) => matches!(*operator, "=" | "<>" | "<" | "<=" | ">" | ">="),
            _ => Self::is_list_test(function) || matches!(
                function.name(),
                "array_key" | "array_length" | "array_or_empty" | "arraycontains" | "arrayoverlap" | "btrim" | "cardinality"
                | "char_length" | "character_length" | "coalesce" | "interval_key" | "json_get" | "json_get_text" | "json_path"
                | "json_path_text" | "jsonb_contains" | "jsonb_exists" | "jsonb_exists_all" | "jsonb_exists_any" | "jsonb_key"
                | "similarity" | "strict_word_similarity" | "word_similarity"
                | "label" | "length" | "lower" | "ltrim" | "md5" | "octet_length" | "one_zero" | "order_key" | "rtrim"
                | "ts_match_vq"
                | "starts_with" | "upper"
            ),
        }
    }

    /// The properties of the functions that the analyser makes for each type or operator.
    fn of_family(recipe: &Recipe) -> Option<Properties> {
        Some(match recipe {
            Recipe::IntMath(Symbol("/" | "%"), _) => Properties { fails: Fails::OnZeroDivisor, ..DEFAULT },
            Recipe::IntMath(..) | Recipe::DateMath(..) => OUT_OF_RANGE,
            Recipe::CompareArray(Symbol("~" | "~*" | "!~" | "!~*"), _) => ON_INVALID_OPTION,
            Recipe::TypedAs(_)
            | Recipe::Key(_)
            | Recipe::Neighbour(..)
            | Recipe::TrimmedJsonb
            | Recipe::CompareArray(..) => INFALLIBLE,
            Recipe::FirstInstant(..) | Recipe::IntervalMath(..) => {
                Properties { reads: Reads::Style, ..OUT_OF_RANGE }
            }
            // The unit may not suit the type.
            Recipe::Extract(..) => Properties { reads: Reads::Style, ..ON_INVALID_OPTION },
            _ => return None,
        })
    }

    /// The properties of the function with this name, for callers that have only the text of a statement. Each name stands here once.
    #[rustfmt::skip]
    pub fn named(name: &str) -> Properties {
        match name {
            "array_key" | "array_length" | "array_or_empty" | "array_position" | "array_upper" | "arraycontains"
            | "arrayoverlap" | "ascii" | "bit_count" | "bit_length" | "btrim" | "cardinality" | "ceil" | "char_length"
            | "character_length" | "coalesce" | "ends_with" | "floor" | "greatest" | "initcap" | "interval_key" | "isfinite"
            | "json_get" | "json_get_text" | "json_path" | "json_path_text" | "jsonb_contains" | "jsonb_exists"
            | "jsonb_exists_all" | "jsonb_exists_any" | "jsonb_key" | "label" | "least" | "left" | "length" | "lower" | "ltrim"
            | "md5" | "nullif" | "num_nonnulls" | "num_nulls" | "octet_length" | "one_zero" | "order_key"
            | "position" | "quote_ident" | "quote_literal" | "replace" | "reverse" | "right" | "rtrim" | "sign" | "starts_with"
            | "strpos" | "translate" | "tuple id" | "upper" => INFALLIBLE,

            "collation_compare" | "collation_key" | "collation_value" | "show_trgm" | "similarity" | "strict_word_similarity"
            | "unaccent" | "word_similarity" => INFALLIBLE,

            // The executor wraps these two, which hides their family.
            "= any" | "<> all" => INFALLIBLE,

            "array_subscript" | "hashtext" | "jsonb_extract_path" | "jsonb_extract_path_text" | "jsonb_typeof" | "sha256"
            | "string_to_array" | "vector_dims" => INFALLIBLE,

            // Costly functions, such as `regexp_replace` and `ts_rank`, are left out so that they run after a selective join.
            "jsonb_path_exists_opr" | "jsonb_path_match_opr" | "regexp_like" | "split_part" | "substr" | "texticregexeq"
            | "texticregexne" | "textregexeq" | "textregexne" => ON_INVALID_OPTION,

            "abs" | "numeric_uminus" | "round" => OUT_OF_RANGE,

            "array_to_string" | "concat" | "concat_ws" | "pg_typeof" => Properties { reads: Reads::Style, ..INFALLIBLE },
            "date_part" | "date_trunc" | "timezone" => Properties { fails: Fails::OnInvalidUnit, reads: Reads::Style, ..DEFAULT },
            "array_to_json" | "format" | "generate_series_list" | "json_build_array" | "json_build_object" | "json_object"
            | "json_build_array_without_nulls" | "json_build_object_without_nulls" | "jsonb_build_array_without_nulls"
            | "jsonb_build_object_without_nulls" | "json_build_object_unique" | "json_build_object_unique_without_nulls"
            | "jsonb_build_object_unique" | "jsonb_build_object_unique_without_nulls"
            | "jsonb_build_array" | "jsonb_build_object" | "jsonb_object" | "row_to_json" | "to_char" | "to_date" | "to_json"
            | "date_bin" | "hstore of row" | "make_timestamptz" | "overlaps"
            | "to_jsonb" | "to_number" | "to_timestamp" => Properties { reads: Reads::Style, ..DEFAULT },

            // A statement that calls one of these is analysed again when the current role changes, too.
            "acl_grant_options_list" | "acl_grantees_list" | "acl_grantors_list" | "acl_privileges_list" | "acldefault"
            | "makeaclitem" | "col_description" | "current_schema" | "current_schemas" | "format_type" | "has_any_column_privilege"
            | "has_column_privilege" | "has_database_privilege" | "has_function_privilege" | "has_schema_privilege"
            | "has_sequence_privilege" | "has_table_privilege" | "has_type_privilege" | "obj_description"
            | "pg_collation_is_visible" | "pg_encoding_to_char" | "pg_function_is_visible" | "pg_get_constraintdef"
            | "oidvectortypes" | "pg_get_expr" | "pg_get_function_arguments" | "pg_get_function_identity_arguments" | "pg_get_function_result"
            | "pg_get_indexdef" | "pg_get_partkeydef" | "pg_get_ruledef" | "pg_get_serial_sequence"
            | "pg_get_statisticsobjdef_columns" | "pg_get_triggerdef" | "pg_get_userbyid" | "pg_get_viewdef" | "pg_has_role"
            | "pg_index_column_has_property" | "pg_index_has_property" | "pg_indexam_has_property" | "pg_is_other_temp_schema"
            | "pg_my_temp_schema" | "pg_opclass_is_visible" | "pg_operator_is_visible" | "pg_partition_ancestors_list"
            | "pg_relation_is_publishable" | "pg_table_is_visible" | "pg_type_is_visible" | "shobj_description" | "to_regclass"
            | "row_security_active"
            | "to_regnamespace" | "to_regproc" | "to_regprocedure" | "to_regrole" | "to_regtype" => {
                Properties { reads: Reads::Style, ..DEFAULT }
            }

            "current_catalog" | "current_database" | "current_date" | "current_role" | "current_timestamp" | "current_user"
            | "localtimestamp" | "now" | "pg_backend_pid" | "session_user" | "statement_timestamp" | "transaction_timestamp"
            | "user" | "version" => Properties { reads: Reads::Statement, ..INFALLIBLE },
            "current_setting" => Properties { reads: Reads::Statement, ..DEFAULT },

            "age" | "date_add" | "date_subtract" | "enum_first" | "enum_last" | "enum_range"
            | "populate_record" => Properties { reads: Reads::Input, ..DEFAULT },

            "numnode" | "strip" | "ts_match_vq" | "tsquery_key" | "tsvector_length" => INFALLIBLE,
            "phraseto_tsquery" | "plainto_tsquery" | "to_tsvector" | "tsvector_concat" | "websearch_to_tsquery" => {
                OUT_OF_RANGE
            }
            "embed" | "embed_async" | "embed_query" | "rerank" => Properties { reads: Reads::Statement, ..DEFAULT },
            "quiver.wait_for_lsn" => Properties { effect: Effect::Changes, waits: true, ..ON_LEADER },
            "get_current_ts_config" | "inet_client_addr" | "inet_client_port" | "inet_server_addr" | "inet_server_port"
            | "localtime" | "pg_postmaster_start_time" | "pg_trigger_depth" => Properties { reads: Reads::Statement, ..DEFAULT },
            "pg_current_xact_id" | "txid_current" => Properties { reads: Reads::Statement, ..ON_LEADER },
            // With two arguments, ts_rewrite() waits for a query, as ts_stat() does.
            "ts_rewrite" | "ts_stat_list" => Properties { waits: true, ..DEFAULT },

            // Its errors depend on its query, not on a row.
            "bm25_score" => Properties { fails: Fails::OutOfRange, reads: Reads::Snapshot, ..DEFAULT },

            // The name of each call of a user-defined function in a plan begins with the word `user_function`.
            "set_config" | "user_function" => Properties { effect: Effect::Changes, ..DEFAULT },
            "pg_prewarm" | "pg_sleep" | "pg_sleep_for" | "pg_sleep_until" => Properties { effect: Effect::Changes, waits: true, ..DEFAULT },
            "pg_advisory_lock" | "pg_advisory_lock_shared" | "pg_advisory_xact_lock" | "pg_advisory_xact_lock_shared" => {
                Properties { effect: Effect::Changes, waits: true, ..ON_LEADER }
            }
            "nextval" | "pg_notify" | "pg_advisory_unlock" | "pg_advisory_unlock_all" | "pg_advisory_unlock_shared" | "pg_try_advisory_lock"
            | "pg_try_advisory_lock_shared" | "pg_try_advisory_xact_lock" | "pg_try_advisory_xact_lock_shared" | "setval"
            | "pg_cancel_backend" | "pg_reload_conf" | "setseed" | "pg_terminate_backend" | "pg_stat_reset"
            | "pg_stat_reset_single_table_counters" => {
                Properties { effect: Effect::Changes, ..ON_LEADER }
            }
            "currval" | "lastval" | "pg_blocking_pids" | "pg_notification_queue_usage" | "pg_sequence_last_value"
            | "pg_isolation_test_session_is_blocked" | "pg_export_snapshot" | "pg_current_snapshot" | "txid_current_snapshot" => ON_LEADER,

            // The name of an overload for ranges, addresses, figures or `hstore` ends with its types.
            _ => match name.split_once('(').map(|(name, _)| name) {
                Some("@>" | "<@" | "&&" | "<<" | "<<=" | ">>" | ">>=" | "&<" | "&>" | "-|-" | "<->" | "?" | "?|" | "?&" | "->" | "isempty"
                    | "lower" | "lower_inc" | "lower_inf" | "upper" | "upper_inc" | "upper_inf") => OUT_OF_RANGE,
                _ => DEFAULT,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{fixed, int_math};
    use quiver_base::SqlType;

    #[test]
    fn an_operator_has_the_properties_of_its_family() {
        let fails = |operator| Properties::of(&int_math(operator, &SqlType::Int4).udf()).fails;
        assert_eq!([fails("+"), fails("%")], [Fails::OutOfRange, Fails::OnZeroDivisor]);
    }

    #[test]
    fn the_ending_of_a_name_promises_nothing() {
        let function =
            Function::new("api_key", Volatility::Stable, SqlType::Text, |args| Ok(args.array(0).clone()));
        assert_eq!(Properties::of(&function.udf()), DEFAULT);
    }

    #[test]
    fn an_immutable_function_reads_only_its_arguments() {
        assert_eq!(Properties::of(&fixed()["chr"]), Properties { reads: Reads::Arguments, ..DEFAULT });
    }
}
