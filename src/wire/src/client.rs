//! The information about a client that a node sends along when it forwards the client's session to another node.

use super::connection::Encryption;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quiver_base::{Error, Result, Secret};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::SocketAddr;

/// The properties of a client's connection that only its gateway can know.
#[derive(Clone, Debug)]
pub struct Client {
    /// The client's address.
    pub peer: SocketAddr,
    /// The address to which the client connected. `None` for the console, or if the gateway runs an earlier version.
    pub server: Option<SocketAddr>,
    /// The parameters of TLS, if the connection uses it.
    pub encryption: Option<Encryption>,
    /// The hash of the certificate that the client has seen.
    pub end_point: Option<Vec<u8>>,
    /// The client's login, if the gateway has already authenticated it.
    pub login: Option<Login>,
}

/// The login of a client that another node has authenticated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Login {
    /// The name of the role that logged in.
    pub user: String,
    /// The session's database.
    pub database: String,
    /// The process id that the client uses in cancel requests.
    pub pid: i32,
    /// The secret key for cancel requests.
    pub secret: Secret<Vec<u8>>,
    /// The OID of the role. Nodes of version 0.1.0 do not send it.
    #[serde(default)]
    pub role: Option<u32>,
}

impl Client {
    /// Encodes the information for another node.
    pub fn encode(&self) -> Vec<u8> {
        let encryption = self.encryption.as_ref().map(|it| json!([it.version, it.cipher]));
        let end_point = self.end_point.as_ref().map(|hash| STANDARD.encode(hash));
        let Client { peer, server, login, .. } = self;
        json!({"peer": peer, "server": server, "encryption": encryption, "end_point": end_point, "login": login})
            .to_string()
            .into_bytes()
    }

    /// Decodes the information that another node has sent.
    pub fn decode(head: &[u8]) -> Result<Client> {
        let parse = || {
            let value: Value = serde_json::from_slice(head).ok()?;
            let text = |value: &Value| value.as_str().map(str::to_owned);
            let encryption = match &value["encryption"] {
                Value::Null => None,
                parts => Some(Encryption { version: text(&parts[0])?, cipher: text(&parts[1])? }),
            };
            let end_point = match &value["end_point"] {
                Value::Null => None,
                hash => Some(STANDARD.decode(hash.as_str()?).ok()?),
            };
            // Nodes of version 0.1.0 do not send this field.
            let login = serde_json::from_value(value["login"].clone()).ok()?;
            let address = |name: &str| value[name].as_str()?.parse().ok();
            Some(Client { peer: address("peer")?, server: address("server"), encryption, end_point, login })
        };
        parse().ok_or_else(|| {
            Error::internal("could not decode the client information forwarded by another node")
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn what_is_known_of_a_client_comes_along() {
        let encryption = Encryption { version: "TLSv1.3".to_owned(), cipher: "TLS_AES".to_owned() };
        for (encryption, end_point) in [(None, None), (Some(encryption), Some(vec![0, 255]))] {
            let login = Login {
                user: "a\"b".to_owned(),
                database: "é".to_owned(),
                pid: 5,
                secret: Secret::new(vec![0, 200]),
                role: Some(10),
            };
            let (peer, server) = ("[::1]:5".parse().unwrap(), "10.0.0.1:5433".parse().ok());
            let client = Client { peer, server, encryption, end_point, login: Some(login) };
            let decoded = Client::decode(&client.encode()).unwrap();
            assert_eq!(format!("{decoded:?}"), format!("{client:?}"));
            assert_eq!(decoded.login.unwrap().secret.expose(), &[0, 200]);
        }
        assert!(Client::decode(b"{}").is_err());
    }
}
