//! Finds credentials in URLs, so that they can be refused and kept out of messages, logs and statistics.
//!
//! Stores take their credentials from the environment. Any user information or query in the URL of a store is therefore
//! treated as a secret.

use std::borrow::Cow;

/// The text that is shown in place of a secret.
const HIDDEN: &str = "***";
const STORE_SCHEMES: [&str; 5] = ["s3", "s3a", "gs", "az", "file"];

/// Whether a URL has user information or a query.
pub fn has_credentials(url: &str) -> bool {
    matches!(redact_url(url), Cow::Owned(_))
}

/// Returns a URL with `***` in place of its user information and its query. The URL need not be valid.
pub fn redact_url(url: &str) -> Cow<'_, str> {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
    let is_path = rest.starts_with('/');
    // The name of a directory may contain a question mark.
    let query =
        rest.find('?').filter(|at| if is_path { rest[*at..].contains('=') } else { at + 1 < rest.len() });
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let has_password = authority.split_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_err());
    // A secret key may contain slashes, so the user information ends at the last `@` of the whole URL.
    let user = rest.rfind('@').filter(|_| authority.contains([':', '@']));
    let hidden_query = if query.is_some() { format!("?{HIDDEN}") } else { String::new() };
    let end = query.unwrap_or(rest.len());
    Cow::Owned(match user {
        Some(at) if at < end => format!("{scheme}{HIDDEN}{}{hidden_query}", &rest[at..end]),
        Some(_) => format!("{scheme}{HIDDEN}"),
        None if has_password => format!("{scheme}{HIDDEN}"),
        None if query.is_some() => format!("{scheme}{}{hidden_query}", &rest[..end]),
        None => return Cow::Borrowed(url),
    })
}

/// Redacts every URL in a text.
pub fn redact_urls(text: &str) -> Cow<'_, str> {
    redact_where(text, |_| true)
}

/// Redacts the URLs of object stores in a statement or a log line. URLs of other schemes are ordinary data and stay as they
/// are, unless the text speaks of a backup or a restore: users also try `https://` URLs with a signature there.
pub fn redact_store_urls(text: &str) -> Cow<'_, str> {
    if !text.contains("://") {
        return Cow::Borrowed(text);
    }
    let is_keyword =
        |word: &str| ["backup", "backups", "restore"].iter().any(|it| it.eq_ignore_ascii_case(word));
    let is_about_backups = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(is_keyword);
    redact_where(text, |scheme| {
        is_about_backups || STORE_SCHEMES.iter().any(|it| it.eq_ignore_ascii_case(scheme))
    })
}

fn redact_where(text: &str, is_wanted: impl Fn(&str) -> bool) -> Cow<'_, str> {
    let (mut redacted, mut copied, mut searched) = (String::new(), 0, 0);
    while let Some(found) = text[searched..].find("://") {
        let colon = searched + found;
        let start =
            searched + text[searched..colon].trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len();
        searched = colon + 3;
        if !is_wanted(&text[start..colon]) {
            continue;
        }
        searched += url_length(&text[searched..], text[..start].bytes().next_back());
        if let Cow::Owned(url) = redact_url(&text[start..searched]) {
            redacted.push_str(&text[copied..start]);
            redacted.push_str(&url);
            copied = searched;
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(redacted + &text[copied..]) }
}

/// The length of the URL at the start of `text`. It ends at the closing quote if `before` is a quote, and at white space
/// otherwise.
fn url_length(text: &str, before: Option<u8>) -> usize {
    let Some(quote @ (b'\'' | b'"')) = before else {
        return text.find(char::is_whitespace).unwrap_or(text.len());
    };
    let (bytes, mut at) = (text.as_bytes(), 0);
    while let Some(&byte) = bytes.get(at) {
        let is_escape = (byte == quote || byte == b'\\') && bytes.get(at + 1) == Some(&quote);
        if byte == quote && !is_escape {
            return at;
        }
        at += if is_escape { 2 } else { 1 };
    }
    text.trim_end().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_information_and_queries_are_hidden() {
        for (url, shown) in [
            ("s3://key:secret@bucket/a", "s3://***@bucket/a"),
            ("s3://key:se/cr@et@bucket/a?token=secret", "s3://***@bucket/a?***"),
            ("s3://key:se?cret@bucket/a", "s3://***"),
            ("s3://key:secret", "s3://***"),
            ("az://container/a?sv=1&sig=secret", "az://container/a?***"),
            ("https://host:9000/a?user=a@b&key=secret", "https://***"),
            ("bucket/a?secret", "bucket/a?***"),
            ("file:///a?password=secret", "file:///a?***"),
        ] {
            assert_eq!(redact_url(url), shown);
        }
        for url in ["s3://bucket/a@b:c#d", "file:///why?/a@b:c", "/a", "http://host:9000/a", ""] {
            assert!(!has_credentials(url), "{url}");
        }
    }

    #[test]
    fn only_the_urls_of_stores_are_hidden_in_statements() {
        for (text, shown) in [
            ("BACKUP TO 's3://b/a?k=it''s secret' -- é", "BACKUP TO 's3://b/a?***' -- é"),
            ("show backups in 'https://host/c?sig=secret'", "show backups in 'https://host/c?***'"),
            ("BAKCUP 'gs://k:secret@b', $$az://c?secret$$ x", "BAKCUP 'gs://***@b', $$az://c?*** x"),
            ("BACKUP TO 's3://key:secr\n", "BACKUP TO 's3://***\n"),
            (
                "SELECT 'https://example.org/?q=1', 's3://b/a'",
                "SELECT 'https://example.org/?q=1', 's3://b/a'",
            ),
        ] {
            assert_eq!(redact_store_urls(text), shown);
        }
    }
}
