//! Which clients are admitted, and to which database: host-based rules, passwords and databases.

use crate::support::{TestServer, psql, rows, try_connect, value};

#[tokio::test(flavor = "multi_thread")]
async fn rules_decide_in_their_order() {
    let dir = tempfile::tempdir().expect("temp dir");
    let config = dir.path().join("quiver.toml");
    std::fs::write(
        &config,
        r#"hba-rules = [
            "host all quiver 127.0.0.1/32 trust",
            "host all locked all reject",
            "host sameuser all all trust",
            "host all +staff all scram-sha-256",
        ]"#,
    )
    .expect("written");
    let server = TestServer::start_on(dir.path(), &[("--config", config.to_str().expect("UTF-8"))]);
    let client = server.connect().await;
    client
        .batch_execute(
            "CREATE ROLE locked LOGIN; CREATE ROLE staff; CREATE ROLE idle ROLE locked;
             CREATE USER boss PASSWORD 'boss' IN ROLE staff; CREATE USER late PASSWORD 'late' VALID UNTIL '2001-01-01' IN ROLE staff;
             CREATE USER few PASSWORD 'few' CONNECTION LIMIT 0 IN ROLE staff",
        )
        .await
        .expect("made");
    for database in ["locked", "boss", "ghost", "idle"] {
        client.batch_execute(&format!("CREATE DATABASE {database}")).await.expect("made");
    }
    client
        .batch_execute(
            "ALTER ROLE boss SET work_mem = '9MB'; ALTER ROLE boss IN DATABASE quiver SET work_mem = '7MB'",
        )
        .await
        .expect("set");
    let connect = |user: &str, database: &str, password: &str, sql: &str| {
        psql(&server, &format!("user={user} dbname={database} sslmode=disable"), password, sql)
    };
    assert_eq!(connect("boss", "quiver", "boss", "SHOW work_mem").as_deref(), Ok("7MB"));
    assert_eq!(connect("boss", "postgres", "boss", "SHOW work_mem").as_deref(), Ok("9MB"));
    assert_eq!(connect("boss", "boss", "", "SELECT current_user").as_deref(), Ok("boss"));
    let refusals = [
        ("locked", "quiver", "", "pg_hba.conf rejects connection for host"),
        ("locked", "locked", "", "pg_hba.conf rejects connection for host"),
        ("boss", "quiver", "wrong", "password authentication failed for user \"boss\""),
        ("late", "quiver", "late", "password authentication failed for user \"late\""),
        ("few", "quiver", "few", "too many connections for role \"few\""),
        ("ghost", "ghost", "", "role \"ghost\" does not exist"),
        ("ghost", "quiver", "", "no pg_hba.conf entry for host"),
        ("idle", "idle", "", "role \"idle\" is not permitted to log in"),
    ];
    for (user, database, password, expected) in refusals {
        let error = connect(user, database, password, "SELECT 1").expect_err(expected);
        assert!(error.contains(expected), "{user} to {database}: {error}");
    }
    let listed = rows(
        &client,
        "SELECT line_number, type, database, user_name, auth_method FROM pg_hba_file_rules ORDER BY 1",
    )
    .await;
    assert_eq!(listed.len(), 4);
    assert_eq!(
        listed[3].iter().map(|it| it.clone().unwrap_or_default()).collect::<Vec<_>>(),
        ["4", "host", "{all}", "{+staff}", "scram-sha-256"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_are_apart_and_stay_while_somebody_is_in() {
    let dir = tempfile::tempdir().expect("temp dir");
    let server = TestServer::start_on(dir.path(), &[]);
    let client = server.connect().await;
    client.batch_execute("CREATE DATABASE shop").await.expect("made");
    client
        .batch_execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        .await
        .expect("made");
    let connect = async |database: &str| {
        let mut config = tokio_postgres::Config::new();
        config.host("127.0.0.1").port(server.address().port()).user("quiver").dbname(database);
        let (client, connection) = config.connect(tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        Ok::<_, tokio_postgres::Error>(client)
    };
    let shop = connect("shop").await.expect("connected");
    assert!(shop.batch_execute("SELECT * FROM t").await.is_err(), "another database's table");
    shop.batch_execute("CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t SELECT i, 'x' FROM generate_series(1, 100) i")
        .await
        .expect("made");
    assert_eq!(value(&client, "SELECT count(*) FROM t").await, "1");
    assert_eq!(value(&shop, "SELECT current_database() || count(*) FROM t").await, "shop100");
    let error = client.batch_execute("DROP DATABASE shop").await.expect_err("in use");
    let error = error.as_db_error().expect("an answer");
    assert_eq!(
        (error.code().code(), error.detail()),
        ("55006", Some("There is 1 other session using the database."))
    );
    let error = client.batch_execute("ALTER DATABASE shop RENAME TO store").await.expect_err("in use");
    assert_eq!(error.code().map(|code| code.code()), Some("55006"));
    client.batch_execute("DROP DATABASE shop WITH (FORCE)").await.expect("dropped");
    assert!(shop.batch_execute("SELECT 1").await.is_err(), "its session was ended");
    assert!(connect("shop").await.is_err());
    client.batch_execute("CREATE DATABASE shop; ").await.expect("made again");
    let shop = connect("shop").await.expect("connected");
    assert!(shop.batch_execute("SELECT * FROM t").await.is_err(), "nothing is left of the first one");
    drop(shop);
    let server = server.crash_and_restart(&[]);
    let client = try_connect(server.address()).await.expect("connected");
    assert_eq!(value(&client, "SELECT count(*) FROM pg_database WHERE datname = 'shop'").await, "1");
}
