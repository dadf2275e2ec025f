"""The console's HTTP interface: logins follow the server's rules, and requests from other sites are refused."""

import contextlib
import http.client
import json
import pathlib
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import needs, nodes

ASSETS = pathlib.Path(__file__).parents[2] / "src/quiver/console"
RULES = """
host    all quiver   127.0.0.1/32 trust
hostssl all careful  127.0.0.1/32 scram-sha-256
host    all careful  all          reject
host    all all      127.0.0.3/32 reject
host    all all      127.0.0.0/8  scram-sha-256
"""
ADMIN = {"user": "quiver", "database": "quiver"}


class Visitor:
    """Sends what the console's pages send, from one of the loopback addresses."""

    def __init__(self, cluster, source="127.0.0.1", tls=None):
        self.port, self.source, self.tls, self.token = cluster.node(1).http, source, tls, ""

    def request(self, method, path, body=None, headers=None):
        options = {"timeout": 120, "source_address": (self.source, 0)}
        if self.tls:
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=self.tls, **options)
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, **options)
        with contextlib.closing(connection):
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            response.text = response.read().decode()
            return response

    def post(self, action, body=None, headers=None):
        usual = {"Content-Type": "application/json", "Authorization": f"Bearer {self.token}"}
        return self.request("POST", f"/console/api/{action}", json.dumps(body or {}), usual | (headers or {}))

    def log_in(self, user="quiver", password="", database="quiver", headers=None):
        """Returns the SQLSTATE of a refusal, or None."""
        answer = json.loads(
            self.post("login", {"user": user, "password": password, "database": database}, headers).text
        )
        self.token = answer.get("token", "")
        return answer.get("error", {}).get("code")

    def lines(self, sql, **more):
        return [
            json.loads(line)
            for line in self.post("query", {"connection": "editor", "sql": sql} | more).text.splitlines()
        ]

    def rows(self, sql, **more):
        return [line for line in self.lines(sql, **more) if isinstance(line, list)]

    def error(self, sql, **more):
        return next(line["error"]["code"] for line in self.lines(sql, **more) if "error" in line)


@contextlib.contextmanager
def server_with(folder, *options):
    (folder / "hba").write_text(RULES)
    with nodes.cluster(nodes.binary(), folder, 1, options=["--hba", str(folder / "hba"), *options]) as cluster:
        with cluster.connect() as admin:
            admin.execute("CREATE ROLE ann LOGIN PASSWORD 'pw'; CREATE ROLE careful LOGIN PASSWORD 'pw'")
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with server_with(tmp_path_factory.mktemp("console"), "--console-hosts", "db.test") as started:
        yield started


@pytest.fixture
def admin(cluster):
    visitor = Visitor(cluster)
    assert visitor.log_in() is None
    yield visitor
    visitor.post("logout")


def test_every_file_is_served(admin):
    files = [path for pattern in ["*.js", "*.svg", "pages/*", "styles/*"] for path in ASSETS.glob(pattern)]
    files.remove(ASSETS / "eslint.config.js")
    for path in files:
        assert admin.request("GET", f"/console/{path.relative_to(ASSETS)}").status == 200, path
    policy = admin.request("GET", "/").getheader("Content-Security-Policy")
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy
    assert admin.request("GET", "/console/package.json").status == 404


def test_logins_follow_the_rules(cluster):
    visitor = Visitor(cluster, "127.0.0.2")
    assert visitor.log_in("quiver") == "28P01"
    assert visitor.log_in("ann", "wrong") == "28P01"
    assert visitor.log_in("nobody", "pw") == "28P01"
    assert visitor.log_in("ann", "pw", "nowhere") == "3D000"
    assert visitor.log_in("ann\0user\0postgres") == "22021"
    assert Visitor(cluster).log_in("careful", "pw") == "28000"
    assert Visitor(cluster, "127.0.0.3").log_in("ann", "pw") == "28000"
    assert visitor.log_in("ann", "pw") is None
    assert visitor.rows("SELECT usename, client_addr FROM pg_stat_activity WHERE pid = pg_backend_pid()") == [
        ["ann", "127.0.0.2"]
    ]
    assert visitor.error("CREATE ROLE mine") == "42501"


def test_every_connection_is_authenticated_and_counted(cluster, admin):
    admin.lines("CREATE ROLE single LOGIN PASSWORD 'pw' CONNECTION LIMIT 1")
    visitor = Visitor(cluster)
    assert visitor.log_in("single", "pw") is None
    assert Visitor(cluster).log_in("single", "pw") == "53300"
    assert visitor.error("SELECT 1") == "53300"
    admin.lines("ALTER ROLE single PASSWORD 'new' CONNECTION LIMIT 5")
    assert visitor.error("SELECT 1") == "28P01"


def test_a_proxy_is_not_trusted(cluster):
    headers = {"X-Forwarded-For": "127.0.0.9"}
    assert Visitor(cluster).log_in(headers=headers) == "28000"
    assert Visitor(cluster).log_in("ann", "pw", headers=headers) is None


def test_a_proxy_without_headers_is_recognised_by_its_http_version(cluster, monkeypatch):
    monkeypatch.setattr(http.client.HTTPConnection, "_http_vsn_str", "HTTP/1.0")
    assert Visitor(cluster).log_in() == "28000"
    assert Visitor(cluster).log_in("ann", "pw") is None


def test_a_token_is_bound_to_its_address_and_ends_with_the_logout(cluster, admin):
    assert Visitor(cluster).error("SELECT 1") == "28000"
    elsewhere = Visitor(cluster, "127.0.0.2")
    elsewhere.token = admin.token
    assert elsewhere.error("SELECT 1") == "28000"
    assert admin.rows("SELECT 1") == [["1"]]
    admin.post("logout")
    assert admin.error("SELECT 1") == "28000"


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://other.test"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "same-site"},
        {"Content-Type": "text/plain"},
        {"Content-Type": "text/plain; application/json"},
        {"Host": "other.test", "Origin": "http://other.test"},
        {"Host": "127.0.0.1.other.test"},
        {"Host": "other.test@localhost"},
    ],
)
def test_other_sites_are_refused(admin, headers):
    assert admin.post("login", ADMIN, headers).status == 403
    assert admin.post("query", {"connection": "pages", "sql": "SELECT 1"}, headers).status == 403
    assert (
        admin.request("OPTIONS", "/console/api/login", headers=headers).getheader("Access-Control-Allow-Origin") is None
    )
    for path in ["/healthz", "/readyz", "/metrics"]:
        assert admin.request("GET", path, headers=headers).status == 200


@pytest.mark.parametrize("host", ["localhost:8433", "[::1]:8433", "DB.test"])
def test_the_servers_own_names_are_accepted(cluster, host):
    assert Visitor(cluster).log_in(headers={"Host": host, "Origin": f"http://{host}"}) is None


def test_answers(admin):
    assert admin.lines("BEGIN; SELECT E'é\\n' AS a, NULL::int AS b") == [
        {"complete": "BEGIN"},
        {"columns": [{"name": "a", "type": 25}, {"name": "b", "type": 23}]},
        ["é\n", None],
        {"complete": "SELECT 1"},
        {"ready": "T"},
    ]
    assert admin.lines("SELECT 1 / 0")[-1] == {"ready": "E"}
    assert admin.rows("SELECT $1::text, $2::int", connection="pages", parameters=["'", None]) == [["'", None]]
    admin.lines("ROLLBACK; CREATE TEMP TABLE copied (a int)")
    assert admin.error("COPY copied FROM STDIN") == "57014"
    assert admin.error("COPY copied FROM STDIN", parameters=[]) == "57014"
    assert admin.rows("COPY (SELECT 1, 2) TO STDOUT") == [["1\t2"]]
    assert admin.rows("SELECT generate_series(1, 20000)") == [[str(n)] for n in range(1, 20001)]


def test_limits(cluster, admin):
    assert Visitor(cluster).log_in(password="x" * 9000) == "54000"
    assert admin.error("SELECT 1", connection="third") == "22023"
    assert admin.error("SELECT repeat('x', 17000000)") == "54000"
    assert admin.error("SET client_encoding = LATIN1") == "0A000"
    assert admin.rows("SELECT 'é'") == [["é"]]


def test_a_role_has_a_bounded_number_of_logins(cluster, admin):
    for _ in range(64):
        newest = Visitor(cluster)
        assert newest.log_in() is None
        newest.post("disconnect")
    assert admin.error("SELECT 1") == "28000"
    assert newest.rows("SELECT 1") == [["1"]]


@pytest.mark.parametrize("action", ["cancel", "disconnect", "logout"])
def test_a_statement_can_be_stopped(cluster, admin, action):
    sleepers = "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(600)'"
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(admin.lines, "SELECT pg_sleep(600)")
        cluster.wait_for("the statement", lambda: cluster.execute(sleepers))
        assert admin.post(action).status == 200
        assert ({"ready": "I"} in answer.result()) == (action == "cancel")
    cluster.wait_for("the end of the statement", lambda: not cluster.execute(sleepers))


@needs.program("openssl")
def test_tls(tmp_path):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=db"
    names = "subjectAltName=IP:127.0.0.1,DNS:db.test"
    subprocess.run([*command.split(), "-addext", names], check=True, capture_output=True, cwd=tmp_path)
    with server_with(tmp_path, "--tls-cert", str(tmp_path / "cert"), "--tls-key", str(tmp_path / "key")) as cluster:
        plain = Visitor(cluster)
        assert plain.request("GET", "/").getheader("Location") == f"https://127.0.0.1:{plain.port}/"
        assert plain.post("login", ADMIN).status == 403
        assert [plain.request("GET", path).status for path in ["/healthz", "/readyz", "/metrics"]] == [200] * 3
        secure = Visitor(cluster, tls=ssl.create_default_context(cafile=tmp_path / "cert"))
        assert secure.post("login", ADMIN, {"Host": "other.test"}).status == 403
        assert secure.log_in("careful", "pw", headers={"Host": "db.test"}) is None
        assert secure.rows("SELECT ssl, version FROM pg_stat_ssl WHERE pid = pg_backend_pid()") == [["t", "TLSv1.3"]]


def test_the_console_can_be_switched_off(tmp_path):
    with server_with(tmp_path, "--console=off") as cluster:
        visitor = Visitor(cluster)
        assert visitor.request("GET", "/").status == 404
        assert visitor.post("login", ADMIN).status == 404
        assert visitor.request("GET", "/healthz").text == "ok\n"
