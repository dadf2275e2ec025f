//! Tests encrypted connections: certificates, channel binding, protocol versions and cancel requests. These tests need openssl,
//! and a psql that was built with TLS.

use crate::support::raw::{Raw, raw};
use crate::support::{PATIENCE, TestServer, psql, until, value};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A certificate authority and a certificate for localhost, generated with openssl.
struct Certificates {
    dir: tempfile::TempDir,
}

fn openssl(dir: &Path, line: &str) {
    let words = line.split_whitespace();
    let output = Command::new("openssl").args(words).current_dir(dir).output().expect("openssl runs");
    assert!(output.status.success(), "openssl {line}: {}", String::from_utf8_lossy(&output.stderr));
}

impl Certificates {
    fn new() -> Certificates {
        let dir = tempfile::tempdir().expect("temp dir");
        let openssl = |line: &str| openssl(dir.path(), line);
        std::fs::write(dir.path().join("names"), "subjectAltName=DNS:localhost,IP:127.0.0.1\n")
            .expect("written");
        openssl(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ca.key -out ca.crt -subj /CN=authority -days 30",
        );
        openssl(
            "req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout server.key -out server.csr -subj /CN=localhost",
        );
        openssl(
            "x509 -req -in server.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out server.crt -days 30 -sha384 -extfile names",
        );
        openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:prime256v1 -out other.key");
        let certificates = Certificates { dir };
        for key in ["server.key", "other.key"] {
            set_mode(&certificates.path(key), 0o600);
        }
        certificates
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).to_str().expect("UTF-8").to_owned()
    }
}

fn set_mode(path: &Path, mode: u32) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("permissions");
}

const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
const CANCEL_REQUEST: u32 = 80_877_102;

#[test]
fn tls_with_a_verified_name_and_channel_binding() {
    let certificates = Certificates::new();
    let dir = tempfile::tempdir().expect("temp dir");
    let rules = dir.path().join("rules");
    std::fs::write(&rules, "hostssl all all all scram-sha-256\n").expect("written");
    let server = TestServer::start_on(
        dir.path(),
        &[
            ("--tls-cert", &certificates.text("server.crt")),
            ("env:QUIVER_TLS_KEY", &certificates.text("server.key")),
            ("--hba", rules.to_str().expect("UTF-8")),
            ("--password", "secret"),
        ],
    );
    let root = certificates.text("ca.crt");
    let strict =
        format!("user=quiver dbname=quiver sslmode=verify-full sslrootcert={root} channel_binding=require");
    let shown =
        psql(&server, &strict, "secret", "SELECT ssl, version FROM pg_stat_ssl WHERE pid = pg_backend_pid()");
    assert_eq!(shown.expect("connected"), "t|TLSv1.3");
    assert_eq!(psql(&server, &strict, "secret", "SHOW ssl").expect("connected"), "on");
    let unbound = "user=quiver dbname=quiver sslmode=require channel_binding=disable";
    assert_eq!(psql(&server, unbound, "secret", "SELECT 1").expect("connected"), "1");
    let older = "user=quiver dbname=quiver sslmode=require ssl_max_protocol_version=TLSv1.2";
    assert_eq!(psql(&server, older, "secret", "SELECT 1").expect("connected"), "1");
    let error = psql(&server, &strict, "wrong", "SELECT 1").expect_err("a wrong password");
    assert!(error.contains("password authentication failed for user \"quiver\""), "{error}");
    let error =
        psql(&server, "user=quiver dbname=quiver sslmode=disable", "secret", "SELECT 1").expect_err("plain");
    let expected =
        "no pg_hba.conf entry for host \"127.0.0.1\", user \"quiver\", database \"quiver\", no encryption";
    assert!(error.contains(expected), "{error}");
    let stranger = "user=quiver dbname=quiver sslmode=verify-full sslrootcert=/dev/null";
    psql(&server, stranger, "secret", "SELECT 1").expect_err("an unknown authority");
}

/// libpq hashes the certificate with the hash function of its signature, and the server must compute the same hash.
#[test]
fn logins_are_bound_to_certificates_of_every_signature() {
    let pss = "-newkey rsa:2048 -sigopt rsa_padding_mode:pss";
    for (certificate, binds) in [
        (format!("{pss} -sha256"), true),
        (format!("{pss} -sha384 -sigopt rsa_pss_saltlen:20"), true),
        (format!("{pss} -sha512 -sigopt rsa_mgf1_md:sha256"), true),
        ("-newkey rsa:2048 -sha512".to_owned(), true),
        ("-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -sha224".to_owned(), true),
        // Channel binding is not defined for Ed25519. A client that does not require it must still be able to log in.
        ("-newkey ed25519".to_owned(), false),
    ] {
        let dir = tempfile::tempdir().expect("temp dir");
        openssl(
            dir.path(),
            &format!("req -x509 {certificate} -nodes -keyout key -out crt -subj /CN=localhost -days 30"),
        );
        set_mode(&dir.path().join("key"), 0o600);
        std::fs::write(dir.path().join("rules"), "hostssl all all all scram-sha-256\n").expect("written");
        let [cert, key, rules] =
            ["crt", "key", "rules"].map(|name| dir.path().join(name).to_str().expect("UTF-8").to_owned());
        let options =
            [("--tls-cert", &*cert), ("--tls-key", &*key), ("--hba", &*rules), ("--password", "secret")];
        let server = TestServer::start_on(dir.path(), &options);
        let login = |binding: &str| {
            let options = format!("user=quiver dbname=quiver sslmode=require channel_binding={binding}");
            psql(&server, &options, "secret", "SELECT 1")
        };
        assert_eq!(login("prefer").as_deref(), Ok("1"), "{certificate}");
        match binds {
            true => assert_eq!(login("require").as_deref(), Ok("1"), "{certificate}"),
            false => {
                let error = login("require").expect_err("nothing to bind to");
                assert!(error.contains("channel binding is required, but server did not offer"), "{error}");
            }
        }
    }
}

#[test]
fn bad_certificates_and_keys_are_refused_by_name() {
    let certificates = Certificates::new();
    let dir = tempfile::tempdir().expect("temp dir");
    set_mode(&certificates.path("ca.key"), 0o644);
    let text = |name: &str| certificates.text(name);
    let cases = [
        (Some(text("server.crt")), None, "tls-cert requires tls-key to be set"),
        (None, Some(text("server.key")), "tls-key requires tls-cert to be set"),
        (Some(text("nowhere.crt")), Some(text("server.key")), "nowhere.crt"),
        (Some(text("names")), Some(text("server.key")), "contains no certificate"),
        (Some(text("server.crt")), Some(text("nowhere.key")), "could not load private key file"),
        (Some(text("server.crt")), Some(text("other.key")), "cannot be used together"),
        (Some(text("server.crt")), Some(text("ca.key")), "has group or world access"),
    ];
    for (cert, key, expected) in cases {
        let mut options = Vec::new();
        options.extend(cert.as_deref().map(|path| ("--tls-cert", path)));
        options.extend(key.as_deref().map(|path| ("--tls-key", path)));
        let Err(message) = TestServer::try_start(dir.path(), &options) else {
            panic!("started with {options:?}")
        };
        assert!(message.contains(expected), "{options:?} gave: {message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn encryption_requests_versions_and_cancel() {
    let certificates = Certificates::new();
    let dir = tempfile::tempdir().expect("temp dir");
    let (cert, key) = (certificates.text("server.crt"), certificates.text("server.key"));
    let server = TestServer::start_on(dir.path(), &[("--tls-cert", &cert), ("--tls-key", &key)]);
    let mut session = raw(&server).await;
    assert_eq!(session.request(GSS_REQUEST).await, b'N');
    session.startup(3 << 16 | 9, &[("_pq_.wish", "1")]).await;
    let negotiated = session.find(b'v').await;
    assert_eq!(negotiated, [&[0, 3, 0, 2, 0, 0, 0, 1], &b"_pq_.wish\0"[..]].concat());
    let backend_key = session.find(b'K').await;
    assert_eq!(backend_key.len(), 4 + 32, "a long secret");
    session.find(b'Z').await;
    session.send(b'Q', b"SELECT pg_sleep(3600)\0").await;
    let watcher = server.connect().await;
    let sleeping =
        "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(3600)'";
    until("the statement runs", async || value(&watcher, sleeping).await == "1").await;

    // Cancel requests can be encrypted too. A request with the wrong secret has no effect.
    for (secret, stops) in [([0; 32].as_slice(), false), (&backend_key[4..], true)] {
        let mut plain = raw(&server).await;
        assert_eq!(plain.request(SSL_REQUEST).await, b'S');
        let mut canceller = Raw { stream: encrypted(plain.stream, &certificates).await };
        canceller.packet(&[&CANCEL_REQUEST.to_be_bytes(), &backend_key[..4], secret].concat()).await;
        assert_eq!(canceller.stream.read_u8().await.ok(), None, "closed without an answer");
        let limit = if stops { PATIENCE } else { std::time::Duration::from_millis(500) };
        let waited = tokio::time::timeout(limit, session.find(b'E')).await;
        assert_eq!(waited.is_ok(), stops);
        if let Ok(error) = waited {
            assert!(String::from_utf8_lossy(&error).contains("57014"), "{error:?}");
        }
    }
    session.find(b'Z').await;

    // A client of protocol 3.0 gets a short secret. Unencrypted bytes before the TLS handshake are treated as an attack.
    let mut old = raw(&server).await;
    old.startup(3 << 16, &[]).await;
    assert_eq!(old.find(b'K').await.len(), 8);
    let mut eager = raw(&server).await;
    let body = [&SSL_REQUEST.to_be_bytes()[..], &8_u32.to_be_bytes(), &SSL_REQUEST.to_be_bytes()].concat();
    eager.stream.write_all(&[&8_u32.to_be_bytes()[..], &body].concat()).await.expect("sent");
    let error = eager.find(b'E').await;
    assert!(String::from_utf8_lossy(&error).contains("received unencrypted data after SSL request"));
}

async fn encrypted(
    stream: TcpStream,
    certificates: &Certificates,
) -> tokio_rustls::client::TlsStream<TcpStream> {
    use rustls::pki_types::pem::PemObject;
    let mut roots = rustls::RootCertStore::empty();
    let path = certificates.path("ca.crt");
    roots.add(rustls::pki_types::CertificateDer::from_pem_file(path).expect("read")).expect("an authority");
    #[expect(deprecated, reason = "Cargo.toml says why Quiver uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = rustls::pki_types::ServerName::try_from("localhost").expect("a name");
    tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await.expect("a handshake")
}

#[tokio::test]
async fn without_a_certificate_the_answer_is_no() {
    let server = TestServer::start();
    let mut session = raw(&server).await;
    assert_eq!(session.request(SSL_REQUEST).await, b'N');
    assert_eq!(session.request(GSS_REQUEST).await, b'N');
    session.startup(3 << 16, &[]).await;
    session.find(b'Z').await;
    let error =
        psql(&server, "user=quiver dbname=quiver sslmode=require", "", "SELECT 1").expect_err("no TLS");
    assert!(error.contains("server does not support SSL"), "{error}");
}
