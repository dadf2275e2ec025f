//! Connection parameters as libpq reads them: from a connection string or URI, then a service file, then the `PG*` variables.

use quiver_base::{Error, Result, SqlState};
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// Parameters and the variables that supply them.
const VARIABLES: [(&str, &str); 25] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("require_auth", "PGREQUIREAUTH"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("gssencmode", "PGGSSENCMODE"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslsni", "PGSSLSNI"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
];

/// The parameters of the server that `quiver start` runs without options.
const LOCAL_SERVER: [(&str, &str); 3] = [("port", "5433"), ("user", "quiver"), ("dbname", "quiver")];

/// Connection parameters by name. Each is removed when it is used, so that none is silently ignored.
#[derive(Clone, Default)]
pub struct Parameters(BTreeMap<String, String>);

quiver_base::opaque_debug!(Parameters);

/// An error in the parameters. The message never repeats the connection string, which may contain a password.
pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// A file in the user's home directory.
pub(super) fn in_home(name: &str) -> Option<PathBuf> {
    std::env::home_dir().map(|home| home.join(name))
}

impl Parameters {
    /// Reads all sources. A connection string that names a host gets libpq's defaults; any other gets those of a local Quiver.
    pub fn read(connection: &str) -> Result<Parameters> {
        let mut parameters = Parameters::parse(connection)?;
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        if let Some(service) = parameters.take("service").or_else(|| variable("PGSERVICE")) {
            let file = variable("PGSERVICEFILE").map(PathBuf::from).or_else(|| in_home(".pg_service.conf"));
            parameters.add_service(
                &service,
                &file.and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default(),
            )?;
        }
        let names_host = parameters.names_host();
        for (key, name) in VARIABLES {
            variable(name).into_iter().for_each(|value| parameters.default_to(key, &value));
        }
        if variable("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
            parameters.default_to("sslmode", "require");
        }
        if !parameters.names_host() {
            parameters.0.insert("host".to_owned(), "127.0.0.1".to_owned());
        }
        if !names_host {
            LOCAL_SERVER.iter().for_each(|(key, value)| parameters.default_to(key, value));
        }
        Ok(parameters)
    }

    pub(super) fn parse(connection: &str) -> Result<Parameters> {
        match connection.strip_prefix("postgresql://").or_else(|| connection.strip_prefix("postgres://")) {
            Some(rest) => Parameters::parse_uri(rest),
            None => Parameters::parse_pairs(connection),
        }
    }

    /// Reads `key=value key='a value'`.
    fn parse_pairs(mut text: &str) -> Result<Parameters> {
        let mut parameters = Parameters::default();
        while !text.trim().is_empty() {
            let pair = text.split_once('=').map(|(key, rest)| (key.trim(), rest.trim_start()));
            let Some((key, rest)) =
                pair.filter(|(key, _)| key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
            else {
                return Err(invalid("missing \"=\" in the connection string"));
            };
            let (is_quoted, mut value) = (rest.starts_with('\''), String::new());
            let mut chars = rest[usize::from(is_quoted)..].chars();
            loop {
                match chars.next() {
                    None if is_quoted => {
                        return Err(invalid("unterminated quoted string in the connection string"));
                    }
                    Some('\\') => value.extend(chars.next()),
                    Some('\'') if is_quoted => break,
                    Some(c) if is_quoted || !c.is_whitespace() => value.push(c),
                    _ => break,
                }
            }
            parameters.0.insert(key.to_owned(), value);
            text = chars.as_str();
        }
        Ok(parameters)
    }

    /// Reads `user:password@host:port,host:port/dbname?key=value`.
    fn parse_uri(text: &str) -> Result<Parameters> {
        let user_end = text.find(['@', '/']).filter(|at| text[*at..].starts_with('@'));
        let (login, rest) = user_end.map_or(("", text), |at| (&text[..at], &text[at + 1..]));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (addresses, dbname) = rest.split_once('/').unwrap_or((rest, ""));
        let (hosts, ports): (Vec<&str>, Vec<&str>) = addresses
            .split(',')
            .map(|address| match address.strip_prefix('[').and_then(|it| it.split_once(']')) {
                Some((host, port)) => (host, port.trim_start_matches(':')),
                None => address.split_once(':').unwrap_or((address, "")),
            })
            .unzip();
        let (hosts, ports) = (hosts.join(","), ports.join(","));
        let mut parameters = Parameters::default();
        for (key, value) in
            [("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", dbname)]
        {
            if !value.is_empty() {
                parameters.0.insert(key.to_owned(), percent_decoded(value)?);
            }
        }
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair
                .split_once('=')
                .ok_or_else(|| invalid("missing \"=\" in the query of the connection URI"))?;
            // JDBC's spelling, which libpq accepts.
            let (key, value) =
                if (key, value) == ("ssl", "true") { ("sslmode", "require") } else { (key, value) };
            parameters.0.insert(percent_decoded(key)?, percent_decoded(value)?);
        }
        Ok(parameters)
    }

    fn add_service(&mut self, service: &str, file: &str) -> Result<()> {
        let mut lines = file.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        if !lines.any(|line| line == format!("[{service}]")) {
            return Err(invalid(format!("definition of service \"{service}\" not found")));
        }
        let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
        pairs.for_each(|(key, value)| self.default_to(key, value));
        Ok(())
    }

    pub(super) fn names_host(&self) -> bool {
        self.get("host").or(self.get("hostaddr")).is_some()
    }

    /// A connection string without its passwords.
    pub fn without_secrets(connection: &str) -> String {
        let mut parameters = Parameters::parse(connection).unwrap_or_default();
        parameters.0.retain(|key, _| !key.contains("password"));
        parameters.to_connection_string().trim_end().to_owned()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Sets a parameter unless it is given.
    pub fn default_to(&mut self, key: &str, value: &str) {
        self.0.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    /// Returns a parameter. An empty value counts as not given.
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).filter(|value| !value.is_empty())
    }

    /// One set of parameters for each host of a list, in the order in which they are tried. Each has its password from the
    /// password file, if no other source gives one.
    pub fn by_host(mut self) -> Result<Vec<Parameters>> {
        let mut list =
            |key| self.take(key).map_or_else(Vec::new, |it| it.split(',').map(str::to_owned).collect());
        let (hosts, addresses, ports) = (list("host"), list("hostaddr"), list("port"));
        let count = hosts.len().max(addresses.len());
        if [hosts.len(), addresses.len()].iter().any(|len| ![0, count].contains(len))
            || ports.len() > 1 && ports.len() != count
        {
            return Err(invalid("the lists of host, hostaddr and port have different lengths"));
        }
        let passwords =
            password_file(self.take("passfile").map(PathBuf::from).or_else(|| in_home(".pgpass")));
        let one = |at: usize| {
            let mut one = self.clone();
            // The address also stands for the name that a certificate must have.
            let host = hosts
                .get(at)
                .filter(|host| !host.is_empty())
                .or(addresses.get(at))
                .map_or("127.0.0.1", String::as_str);
            let port = ports
                .get(at)
                .or(ports.first())
                .filter(|port| !port.is_empty())
                .map_or("5432", String::as_str);
            let user = self
                .get("user")
                .map(str::to_owned)
                .or_else(|| std::env::var("USER").ok())
                .unwrap_or_default();
            let wanted = [host, port, self.get("dbname").unwrap_or(&user), &user];
            password_for(&passwords, wanted)
                .into_iter()
                .for_each(|password| one.default_to("password", &password));
            one.default_to("host", host);
            one.default_to("port", port);
            addresses.get(at).into_iter().for_each(|address| one.default_to("hostaddr", address));
            one
        };
        let mut all: Vec<Parameters> = (0..count).map(one).collect();
        if self.get("load_balance_hosts") == Some("random") {
            all.rotate_left(std::process::id() as usize % count.max(1));
        }
        Ok(all)
    }

    /// The remaining parameters as a connection string.
    pub fn to_connection_string(&self) -> String {
        let pair = |(key, value): (&String, &String)| {
            format!("{key}='{}' ", value.replace('\\', "\\\\").replace('\'', "\\'"))
        };
        self.0.iter().filter(|(_, value)| !value.is_empty()).map(pair).collect()
    }
}

fn percent_decoded(text: &str) -> Result<String> {
    let broken = || invalid("invalid percent-encoding in the connection URI");
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2).ok_or_else(broken)?;
        bytes.push(u8::from_str_radix(code, 16).map_err(|_| broken())?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).map_err(|_| broken())
}

/// Reads a password file. The result is empty if the file is missing or other users can read it.
fn password_file(path: Option<PathBuf>) -> String {
    let Some((metadata, path)) = path.and_then(|path| Some((path.metadata().ok()?, path))) else {
        return String::new();
    };
    if metadata.is_file() && metadata.permissions().mode() & 0o077 != 0 {
        eprintln!(
            "WARNING: password file \"{}\" has group or world access; permissions should be u=rw (0600) or less",
            path.display()
        );
        return String::new();
    }
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The password of the first line `host:port:database:user:password` that matches.
fn password_for(file: &str, wanted: [&str; 4]) -> Option<String> {
    file.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let (mut fields, mut field, mut chars) = (Vec::new(), String::new(), line.chars());
        while let Some(c) = chars.next() {
            match c {
                ':' => fields.push(std::mem::take(&mut field)),
                '\\' => field.extend(chars.next()),
                c => field.push(c),
            }
        }
        fields.push(field);
        let matches = fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted);
        fields.into_iter().nth(4).filter(|_| matches)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn strings_and_uris_are_read_as_libpq_reads_them() {
        let read = |text: &str| Parameters::parse(text).map(|it| it.to_connection_string()).ok();
        let expected = r"dbname='d' host='a,::1' password='p \'@' port='1,2' sslmode='require' user='u' ";
        assert_eq!(
            read(r"host = a,::1 port=1,2 user=u password='p \'@' dbname=d sslmode=require").unwrap(),
            expected
        );
        assert_eq!(read("postgresql://u:p%20'%40@a:1,[::1]:2/d?sslmode=require").unwrap(), expected);
        for broken in ["host", "a b=c", "password='x", "postgres://a/%4", "postgres://a?b"] {
            assert_eq!(read(broken), None, "{broken}");
        }
    }

    #[test]
    fn the_first_matching_line_has_the_password() {
        let file = "# a:1:d:u:comment\nb:*:*:*:other\na:1\n*:1:d:u:p\\:w\n*:*:*:*:last";
        assert_eq!(password_for(file, ["a", "1", "d", "u"]).unwrap(), "p:w");
        assert_eq!(password_for(file, ["a", "2", "d", "u"]).unwrap(), "last");
    }
}
