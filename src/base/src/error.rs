//! The workspace's error type. Every error carries a SQLSTATE, so the code that raises it decides what the client sees.

use std::fmt;

/// The result type of every fallible function in the workspace.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A five-character SQLSTATE, as in appendix A of PostgreSQL's manual.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SqlState([u8; 5]);

macro_rules! states {
    ($($(#[$doc:meta])* $name:ident = $code:literal;)*) => {
        #[allow(missing_docs)] // the names are those of PostgreSQL's errcodes list
        impl SqlState {
            $($(#[$doc])* pub const $name: SqlState = SqlState::of_code($code).expect("a code has five characters");)*

            /// Looks up a state by its condition name in PostgreSQL's list of error codes, ignoring case.
            pub fn of_condition(name: &str) -> Option<SqlState> {
                const ALL: &[(&str, SqlState)] = &[$((stringify!($name), SqlState::$name)),*];
                ALL.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, state)| *state)
                    .or_else(|| SqlState::of_code(crate::conditions::code_of(name)?))
            }
        }
    };
}

states! {
    SUCCESSFUL_COMPLETION = "00000";
    WARNING = "01000";
    PRIVILEGE_NOT_REVOKED = "01006";
    PRIVILEGE_NOT_GRANTED = "01007";
    CONNECTION_FAILURE = "08006";
    TRANSACTION_RESOLUTION_UNKNOWN = "08007";
    PROTOCOL_VIOLATION = "08P01";
    FEATURE_NOT_SUPPORTED = "0A000";
    INVALID_GRANT_OPERATION = "0LP01";
    NO_ACTIVE_HANDLER = "0Z002";
    CASE_NOT_FOUND = "20000";
    CARDINALITY_VIOLATION = "21000";
    DATA_EXCEPTION = "22000";
    INTEGRITY_CONSTRAINT_VIOLATION = "23000";
    SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION = "42000";
    ZERO_LENGTH_CHARACTER_STRING = "2200F";
    SEQUENCE_GENERATOR_LIMIT_EXCEEDED = "2200H";
    STRING_DATA_RIGHT_TRUNCATION = "22001";
    NUMERIC_VALUE_OUT_OF_RANGE = "22003";
    NULL_VALUE_NOT_ALLOWED = "22004";
    ERROR_IN_ASSIGNMENT = "22005";
    INVALID_DATETIME_FORMAT = "22007";
    DATETIME_FIELD_OVERFLOW = "22008";
    INTERVAL_FIELD_OVERFLOW = "22015";
    ARRAY_SUBSCRIPT_ERROR = "2202E";
    INVALID_TABLESAMPLE_REPEAT = "2202G";
    INVALID_TABLESAMPLE_ARGUMENT = "2202H";
    INVALID_ARGUMENT_FOR_LOGARITHM = "2201E";
    INVALID_ARGUMENT_FOR_POWER_FUNCTION = "2201F";
    INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION = "2201G";
    INVALID_ROW_COUNT_IN_LIMIT_CLAUSE = "2201W";
    INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE = "2201X";
    SUBSTRING_ERROR = "22011";
    DIVISION_BY_ZERO = "22012";
    CHARACTER_NOT_IN_REPERTOIRE = "22021";
    UNTRANSLATABLE_CHARACTER = "22P05";
    NONSTANDARD_USE_OF_ESCAPE_CHARACTER = "22P06";
    STRING_DATA_LENGTH_MISMATCH = "22026";
    INVALID_PARAMETER_VALUE = "22023";
    DUPLICATE_JSON_OBJECT_KEY_VALUE = "22030";
    INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION = "22031";
    INVALID_SQL_JSON_SUBSCRIPT = "22033";
    NON_NUMERIC_SQL_JSON_ITEM = "22036";
    SINGLETON_SQL_JSON_ITEM_REQUIRED = "22038";
    SQL_JSON_ARRAY_NOT_FOUND = "22039";
    SQL_JSON_MEMBER_NOT_FOUND = "2203A";
    SQL_JSON_NUMBER_NOT_FOUND = "2203B";
    SQL_JSON_OBJECT_NOT_FOUND = "2203C";
    INVALID_TIME_ZONE_DISPLACEMENT_VALUE = "22009";
    INVALID_TEXT_REPRESENTATION = "22P02";
    INVALID_BINARY_REPRESENTATION = "22P03";
    BAD_COPY_FILE_FORMAT = "22P04";
    NOT_NULL_VIOLATION = "23502";
    FOREIGN_KEY_VIOLATION = "23503";
    INVALID_FOREIGN_KEY = "42830";
    UNIQUE_VIOLATION = "23505";
    CHECK_VIOLATION = "23514";
    EXCLUSION_VIOLATION = "23P01";
    WITH_CHECK_OPTION_VIOLATION = "44000";
    INVALID_CURSOR_STATE = "24000";
    INVALID_TRANSACTION_STATE = "25000";
    ACTIVE_SQL_TRANSACTION = "25001";
    READ_ONLY_SQL_TRANSACTION = "25006";
    NO_ACTIVE_SQL_TRANSACTION = "25P01";
    IN_FAILED_SQL_TRANSACTION = "25P02";
    IDLE_IN_TRANSACTION_SESSION_TIMEOUT = "25P03";
    TRANSACTION_TIMEOUT = "25P04";
    INVALID_SQL_STATEMENT_NAME = "26000";
    TRIGGERED_DATA_CHANGE_VIOLATION = "27000";
    INVALID_AUTHORIZATION_SPECIFICATION = "28000";
    INVALID_PASSWORD = "28P01";
    DEPENDENT_OBJECTS_STILL_EXIST = "2BP01";
    FUNCTION_EXECUTED_NO_RETURN_STATEMENT = "2F005";
    INVALID_CURSOR_NAME = "34000";
    EXTERNAL_ROUTINE_INVOCATION_EXCEPTION = "39000";
    INVALID_CATALOG_NAME = "3D000";
    INVALID_SAVEPOINT = "3B001";
    INVALID_SCHEMA_NAME = "3F000";
    INVALID_NAME = "42602";
    AMBIGUOUS_FUNCTION = "42725";
    DUPLICATE_FUNCTION = "42723";
    SERIALIZATION_FAILURE = "40001";
    DEADLOCK_DETECTED = "40P01";
    SYNTAX_ERROR = "42601";
    INSUFFICIENT_PRIVILEGE = "42501";
    CANNOT_COERCE = "42846";
    GROUPING_ERROR = "42803";
    INVALID_OBJECT_DEFINITION = "42P17";
    DATATYPE_MISMATCH = "42804";
    WRONG_OBJECT_TYPE = "42809";
    UNDEFINED_COLUMN = "42703";
    AMBIGUOUS_COLUMN = "42702";
    DUPLICATE_COLUMN = "42701";
    UNDEFINED_FUNCTION = "42883";
    INVALID_REGULAR_EXPRESSION = "2201B";
    INVALID_PRECEDING_OR_FOLLOWING_SIZE = "22013";
    INVALID_ARGUMENT_FOR_NTILE_FUNCTION = "22014";
    INVALID_ARGUMENT_FOR_NTH_VALUE = "22016";
    INVALID_ESCAPE_SEQUENCE = "22025";
    INVALID_USE_OF_ESCAPE_CHARACTER = "2200C";
    UNDEFINED_TABLE = "42P01";
    UNDEFINED_PARAMETER = "42P02";
    DUPLICATE_CURSOR = "42P03";
    DUPLICATE_DATABASE = "42P04";
    DUPLICATE_PREPARED_STATEMENT = "42P05";
    DUPLICATE_SCHEMA = "42P06";
    DUPLICATE_TABLE = "42P07";
    INVALID_COLUMN_REFERENCE = "42P10";
    INVALID_COLUMN_DEFINITION = "42611";
    INVALID_CURSOR_DEFINITION = "42P11";
    INVALID_FUNCTION_DEFINITION = "42P13";
    INVALID_SCHEMA_DEFINITION = "42P15";
    INVALID_TABLE_DEFINITION = "42P16";
    INDETERMINATE_DATATYPE = "42P18";
    INVALID_RECURSION = "42P19";
    WINDOWING_ERROR = "42P20";
    COLLATION_MISMATCH = "42P21";
    INDETERMINATE_COLLATION = "42P22";
    UNDEFINED_OBJECT = "42704";
    DUPLICATE_OBJECT = "42710";
    DUPLICATE_ALIAS = "42712";
    AMBIGUOUS_ALIAS = "42P09";
    RESERVED_NAME = "42939";
    GENERATED_ALWAYS = "428C9";
    INSUFFICIENT_RESOURCES = "53000";
    DISK_FULL = "53100";
    OUT_OF_MEMORY = "53200";
    TOO_MANY_CONNECTIONS = "53300";
    CONFIGURATION_LIMIT_EXCEEDED = "53400";
    PROGRAM_LIMIT_EXCEEDED = "54000";
    STATEMENT_TOO_COMPLEX = "54001";
    TOO_MANY_COLUMNS = "54011";
    TOO_MANY_ARGUMENTS = "54023";
    OBJECT_NOT_IN_PREREQUISITE_STATE = "55000";
    OBJECT_IN_USE = "55006";
    CANT_CHANGE_RUNTIME_PARAM = "55P02";
    LOCK_NOT_AVAILABLE = "55P03";
    QUERY_CANCELED = "57014";
    ADMIN_SHUTDOWN = "57P01";
    CANNOT_CONNECT_NOW = "57P03";
    IDLE_SESSION_TIMEOUT = "57P05";
    IO_ERROR = "58030";
    UNDEFINED_FILE = "58P01";
    RAISE_EXCEPTION = "P0001";
    NO_DATA_FOUND = "P0002";
    TOO_MANY_ROWS = "P0003";
    ASSERT_FAILURE = "P0004";
    /// The data of a read snapshot is no longer retained. Nodes also use this state for an outdated copy of a data directory.
    SNAPSHOT_TOO_OLD = "72000";
    CONFIG_FILE_ERROR = "F0000";
    INTERNAL_ERROR = "XX000";
    DATA_CORRUPTED = "XX001";
}

impl SqlState {
    /// The five characters.
    pub fn code(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or("XX000")
    }

    /// The state with these five digits or capital letters. A function may raise a state that PostgreSQL does not list.
    pub const fn of_code(code: &str) -> Option<SqlState> {
        let &[a, b, c, d, e] = code.as_bytes() else { return None };
        let (code, mut at) = ([a, b, c, d, e], 0);
        while at < code.len() {
            if !code[at].is_ascii_digit() && !code[at].is_ascii_uppercase() {
                return None;
            }
            at += 1;
        }
        Some(SqlState(code))
    }

    /// Whether the same request may succeed when it is sent again unchanged.
    pub fn is_retryable(self) -> bool {
        matches!(self, Self::SERIALIZATION_FAILURE | Self::DEADLOCK_DETECTED | Self::CANNOT_CONNECT_NOW)
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

/// An error as a PostgreSQL client will see it, with the cause kept for the log.
#[derive(Clone)]
pub struct Error(Box<Inner>);

/// The part of a statement that an error is about, if the message does not identify it. The code that has the statement's text
/// uses this to find the error's position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A string literal with this text.
    Literal(String),
    /// The modifier of a type with this name.
    Modifier(String),
}

#[derive(Clone, Default)]
struct Inner {
    state: Option<SqlState>,
    message: String,
    detail: Option<String>,
    hint: Option<String>,
    whereabouts: Option<String>,
    position: Option<u32>,
    place: Option<(u64, u64)>,
    subject: Option<Subject>,
    schema: Option<String>,
    table: Option<String>,
    column: Option<String>,
    constraint: Option<String>,
    data_type: Option<String>,
    routine: Option<&'static str>,
    source: Option<std::sync::Arc<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    /// An error with a state and a message for the client.
    pub fn new(state: SqlState, message: impl Into<String>) -> Self {
        Error(Box::new(Inner { state: Some(state), message: message.into(), ..Inner::default() }))
    }

    /// A bug or an impossible state: XX000.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL_ERROR, message)
    }

    /// An error about damaged data, which `what` describes: XX001.
    pub fn corrupt(what: impl fmt::Display) -> Self {
        Self::new(SqlState::DATA_CORRUPTED, format!("corrupt data: {what}"))
    }

    /// An error for a feature of PostgreSQL that Quiver does not support: 0A000.
    pub fn unsupported(what: impl fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} is not supported"))
    }

    /// A failed file or object operation; the context names the object. Full disks become 53100.
    pub fn io(context: impl fmt::Display, cause: std::io::Error) -> Self {
        let state = match cause.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => SqlState::DISK_FULL,
            _ => SqlState::IO_ERROR,
        };
        Self::new(state, format!("{context}: {cause}")).with_source(cause)
    }

    /// Adds the DETAIL line.
    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.0.detail = Some(detail.into());
        self
    }

    /// Adds the HINT line.
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(hint.into());
        self
    }

    /// Adds a CONTEXT line, which says where in the data or in another text the error occurred.
    pub fn with_whereabouts(mut self, whereabouts: impl Into<String>) -> Self {
        self.0.whereabouts = Some(whereabouts.into());
        self
    }

    /// Converts the error for the caller of a function. This adds a line of context and removes the positions, which refer to the
    /// function's text.
    pub fn raised_in(mut self, function: &str) -> Self {
        (self.0.position, self.0.place, self.0.subject) = (None, None, None);
        let inner = self.0.whereabouts.take();
        self.with_whereabouts(
            inner.map_or_else(|| function.to_owned(), |inner| format!("{inner}\n{function}")),
        )
    }

    /// Records the part of the statement that the error is about, unless it is already recorded.
    pub fn about(mut self, subject: Subject) -> Self {
        self.0.subject.get_or_insert(subject);
        self
    }

    /// Adds the 1-based character position in the statement.
    pub fn with_position(mut self, position: u32) -> Self {
        self.0.position = Some(position);
        self
    }

    /// Adds the 1-based line and column in the text that was parsed. The code that has the text converts them to a position.
    pub fn with_place(mut self, line: u64, column: u64) -> Self {
        self.0.place = Some((line, column));
        self
    }

    /// Names the function in PostgreSQL's source that reports this kind of error, for errors where drivers check that field.
    pub fn with_routine(mut self, routine: &'static str) -> Self {
        self.0.routine = Some(routine);
        self
    }

    /// Names the schema and table the error is about.
    pub fn with_table(mut self, schema: impl Into<String>, table: impl Into<String>) -> Self {
        self.0.schema = Some(schema.into());
        self.0.table = Some(table.into());
        self
    }

    /// Names the column the error is about.
    pub fn with_column(mut self, column: impl Into<String>) -> Self {
        self.0.column = Some(column.into());
        self
    }

    /// Names the violated constraint.
    pub fn with_constraint(mut self, constraint: impl Into<String>) -> Self {
        self.0.constraint = Some(constraint.into());
        self
    }

    /// Names the domain whose condition is violated.
    pub fn with_data_type(mut self, name: impl Into<String>) -> Self {
        self.0.data_type = Some(name.into());
        self
    }

    /// Keeps the cause for the log.
    pub fn with_source(mut self, source: impl std::error::Error + Send + Sync + 'static) -> Self {
        self.0.source = Some(std::sync::Arc::new(source));
        self
    }

    /// Prefixes the message with `context` and a colon.
    pub fn context(mut self, context: impl fmt::Display) -> Self {
        self.0.message = format!("{context}: {}", self.0.message);
        self
    }

    /// The SQLSTATE.
    pub fn state(&self) -> SqlState {
        self.0.state.unwrap_or(SqlState::INTERNAL_ERROR)
    }
    /// The primary message.
    pub fn message(&self) -> &str {
        &self.0.message
    }
    /// The DETAIL line.
    pub fn detail(&self) -> Option<&str> {
        self.0.detail.as_deref()
    }
    /// The HINT line.
    pub fn hint(&self) -> Option<&str> {
        self.0.hint.as_deref()
    }
    /// The CONTEXT line.
    pub fn whereabouts(&self) -> Option<&str> {
        self.0.whereabouts.as_deref()
    }
    /// The part of the statement that the error is about, if the message does not identify it.
    pub fn subject(&self) -> Option<&Subject> {
        self.0.subject.as_ref()
    }
    /// The 1-based character position in the statement.
    pub fn position(&self) -> Option<u32> {
        self.0.position
    }
    /// The 1-based line and column of the text that was parsed.
    pub fn place(&self) -> Option<(u64, u64)> {
        self.0.place
    }
    /// The schema the error is about.
    pub fn schema(&self) -> Option<&str> {
        self.0.schema.as_deref()
    }
    /// The table the error is about.
    pub fn table(&self) -> Option<&str> {
        self.0.table.as_deref()
    }
    /// The column the error is about.
    pub fn column(&self) -> Option<&str> {
        self.0.column.as_deref()
    }
    /// The violated constraint.
    pub fn constraint(&self) -> Option<&str> {
        self.0.constraint.as_deref()
    }
    /// The domain whose condition is violated.
    pub fn data_type(&self) -> Option<&str> {
        self.0.data_type.as_deref()
    }
    /// The function in PostgreSQL's source that reports this kind of error. It is only set where drivers check it.
    pub fn routine(&self) -> Option<&'static str> {
        self.0.routine
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.state(), self.0.message)?;
        if let Some(detail) = &self.0.detail {
            write!(f, " ({detail})")?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source.as_ref().map(|s| s.as_ref() as &(dyn std::error::Error + 'static))
    }
}

impl From<arrow::error::ArrowError> for Error {
    fn from(cause: arrow::error::ArrowError) -> Self {
        use arrow::error::ArrowError;
        let state = match &cause {
            ArrowError::DivideByZero => {
                return Error::new(SqlState::DIVISION_BY_ZERO, "division by zero");
            }
            ArrowError::ArithmeticOverflow(_) => SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            ArrowError::CastError(_) | ArrowError::ParseError(_) => SqlState::INVALID_TEXT_REPRESENTATION,
            ArrowError::InvalidArgumentError(_) => SqlState::DATA_EXCEPTION,
            ArrowError::ExternalError(inner) => {
                if let Some(error) = inner.downcast_ref::<Error>() {
                    return error.clone();
                }
                SqlState::INTERNAL_ERROR
            }
            _ => SqlState::INTERNAL_ERROR,
        };
        let text = cause.to_string();
        // These messages quote the user's value, which may look like anything.
        let quotes_value = state == SqlState::INVALID_TEXT_REPRESENTATION;
        let message = if quotes_value { text } else { crate::without_debug_output(&text).into_owned() };
        Error::new(state, message).with_source(cause)
    }
}
