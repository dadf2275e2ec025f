//! COPY's options, checked as PostgreSQL checks them.

use quiver_base::{Error, Result, SqlState};
use quiver_parser::CopyOption;
use quiver_types::encoding::Encoding;

/// The data format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Csv,
    Binary,
}

/// The HEADER option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Header {
    None,
    Skip,
    /// The header must match the column names.
    Match,
}

/// Columns of a FORCE_… option.
#[derive(Clone, Debug, Default)]
pub(super) enum Columns {
    #[default]
    None,
    All,
    Named(Vec<String>),
}

impl Columns {
    pub(super) fn has(&self, name: &str) -> bool {
        match self {
            Columns::None => false,
            Columns::All => true,
            Columns::Named(names) => names.iter().any(|found| found == name),
        }
    }
}

/// The options of a COPY in one of PostgreSQL's formats.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) format: Format,
    pub(super) delimiter: u8,
    pub(super) null: String,
    /// The text that stands for a column's default.
    pub(super) default: Option<String>,
    pub(super) header: Header,
    pub(super) quote: u8,
    pub(super) escape: u8,
    pub(super) force_quote: Columns,
    pub(super) force_not_null: Columns,
    pub(super) force_null: Columns,
    /// The encoding of the lines, unless it is UTF-8. It is the client's encoding unless ENCODING names another.
    pub(super) encoding: Option<&'static Encoding>,
    /// The client's encoding, unless it is UTF-8. Text within binary data uses it.
    pub(super) client: Option<&'static Encoding>,
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(super) fn syntax(message: impl Into<String>) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}

pub(super) fn single(option: &CopyOption) -> Result<&str> {
    match option.values.as_deref() {
        Some([value]) => Ok(value),
        _ => Err(syntax(format!("{} requires a parameter", option.name))),
    }
}

/// Reads an option that must be a single byte, such as the delimiter.
fn byte(option: &CopyOption, what: &str) -> Result<u8> {
    match single(option)?.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("COPY {what} must be a single one-byte character"),
        )),
    }
}

fn on(option: &CopyOption) -> Result<bool> {
    match option.values.as_deref() {
        None => Ok(true),
        Some([value]) => match value.to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(syntax(format!("{} requires a Boolean value", option.name))),
        },
        Some(_) => Err(syntax(format!("{} requires a Boolean value", option.name))),
    }
}

fn columns(option: &CopyOption) -> Result<Columns> {
    match (&option.values, option.all) {
        (_, true) => Ok(Columns::All),
        (Some(names), _) => Ok(Columns::Named(names.clone())),
        _ => Err(invalid(format!("argument to option \"{}\" must be a list of column names", option.name))),
    }
}

impl Options {
    /// Parses and validates the options. `to` is true for COPY TO, and `client` is the client's encoding.
    pub(super) fn parse(list: &[CopyOption], to: bool, client: Option<&'static Encoding>) -> Result<Options> {
        let mut seen: Vec<&str> = Vec::new();
        let (mut format, mut header) = (Format::Text, Header::None);
        let (mut delimiter, mut null, mut quote, mut escape) = (None, None, None, None);
        let (mut encoding, mut default) = (client, None);
        let (mut force_quote, mut force_not_null, mut force_null) = Default::default();
        for option in list {
            if seen.contains(&option.name.as_str()) {
                return Err(syntax("conflicting or redundant options"));
            }
            seen.push(&option.name);
            match option.name.as_str() {
                "format" => {
                    format = match single(option)? {
                        "text" => Format::Text,
                        "csv" => Format::Csv,
                        "binary" => Format::Binary,
                        other => return Err(invalid(format!("COPY format \"{other}\" not recognized"))),
                    }
                }
                "header" => {
                    let is_match = matches!(option.values.as_deref(), Some([value]) if value.eq_ignore_ascii_case("match"));
                    header = match is_match {
                        true if to => return Err(Error::unsupported("HEADER MATCH with COPY TO")),
                        true => Header::Match,
                        false if on(option)? => Header::Skip,
                        false => Header::None,
                    };
                }
                "delimiter" => delimiter = Some(byte(option, "delimiter")?),
                "null" => null = Some(single(option)?.to_owned()),
                "default" => default = Some(single(option)?.to_owned()),
                "quote" => quote = Some(byte(option, "quote")?),
                "escape" => escape = Some(byte(option, "escape")?),
                "force_quote" => force_quote = columns(option)?,
                "force_not_null" => force_not_null = columns(option)?,
                "force_null" => force_null = columns(option)?,
                "freeze" => {
                    on(option)?;
                }
                "encoding" => {
                    let named = Encoding::named(single(option)?).ok_or_else(|| {
                        invalid("argument to option \"encoding\" must be a valid encoding name")
                    })?;
                    if !named.is_known() {
                        let message = format!(
                            "default conversion function for encoding \"{}\" to \"UTF8\" does not exist",
                            named.name
                        );
                        return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
                    }
                    encoding = Some(named);
                }
                other => return Err(syntax(format!("option \"{other}\" not recognized"))),
            }
        }
        let csv = format == Format::Csv;
        let options = Options {
            format,
            delimiter: delimiter.unwrap_or(if csv { b',' } else { b'\t' }),
            null: null.clone().unwrap_or_else(|| if csv { String::new() } else { "\\N".to_owned() }),
            default,
            header,
            quote: quote.unwrap_or(b'"'),
            escape: escape.or(quote).unwrap_or(b'"'),
            force_quote,
            force_not_null,
            force_null,
            encoding: encoding.filter(|encoding| encoding.is_foreign()),
            client: client.filter(|encoding| encoding.is_foreign()),
        };
        options.check(&seen, to)?;
        Ok(options)
    }

    fn check(&self, seen: &[&str], to: bool) -> Result<()> {
        let has = |name: &str| seen.contains(&name);
        if self.format == Format::Binary {
            for name in ["delimiter", "null", "default"] {
                if has(name) {
                    return Err(syntax(format!("cannot specify {} in BINARY mode", name.to_uppercase())));
                }
            }
            if self.header != Header::None {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot specify HEADER in BINARY mode",
                ));
            }
        }
        if self.format != Format::Csv {
            for name in ["quote", "escape", "force_quote", "force_not_null", "force_null"] {
                if has(name) {
                    let shown = name.replace('_', " ");
                    return Err(Error::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        format!("COPY {shown} available only in CSV mode"),
                    ));
                }
            }
        }
        if has("force_quote") && !to {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "COPY force quote only available using COPY TO",
            ));
        }
        if (has("force_null") || has("force_not_null")) && to {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "COPY force null only available using COPY FROM",
            ));
        }
        if matches!(self.delimiter, b'\n' | b'\r') {
            return Err(invalid("COPY delimiter cannot be newline or carriage return"));
        }
        if self.null.contains(['\n', '\r']) {
            return Err(invalid("COPY null representation cannot use newline or carriage return"));
        }
        let bad = b"\\.abcdefghijklmnopqrstuvwxyz0123456789";
        if self.format == Format::Text && bad.contains(&self.delimiter) {
            return Err(invalid(format!("COPY delimiter cannot be \"{}\"", char::from(self.delimiter))));
        }
        if self.format == Format::Csv && self.delimiter == self.quote {
            return Err(invalid("COPY delimiter and quote must be different"));
        }
        if self.format != Format::Binary && self.null.as_bytes().contains(&self.delimiter) {
            return Err(invalid("COPY delimiter must not appear in the NULL specification"));
        }
        self.default.as_ref().map_or(Ok(()), |default| self.check_default(default, to))
    }

    fn check_default(&self, default: &str, to: bool) -> Result<()> {
        if default.contains(['\n', '\r']) {
            return Err(invalid("COPY default representation cannot use newline or carriage return"));
        }
        let message = if to {
            "COPY DEFAULT only available using COPY FROM"
        } else if default.as_bytes().contains(&self.delimiter) {
            "COPY delimiter must not appear in the DEFAULT specification"
        } else if self.format == Format::Csv && default.as_bytes().contains(&self.quote) {
            "CSV quote character must not appear in the DEFAULT specification"
        } else if default == self.null {
            "NULL specification and DEFAULT specification cannot be the same"
        } else {
            return Ok(());
        };
        Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }
}
