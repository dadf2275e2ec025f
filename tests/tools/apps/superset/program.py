"""Superset's own database: its migrations and roles, then a dataset, a chart and a dashboard through its REST API."""

import os
import secrets
from pathlib import Path

import flask_migrate
from sqlalchemy import text
from superset.app import create_app
from superset.extensions import appbuilder, db

URL = os.environ["DATABASE_URL"]
SETTINGS = {"SQLALCHEMY_DATABASE_URI": URL, "SECRET_KEY": secrets.token_hex(), "WTF_CSRF_ENABLED": False}
Path("settings.py").write_text("".join(f"{name} = {value!r}\n" for name, value in SETTINGS.items()))
os.environ["SUPERSET_CONFIG_PATH"] = "settings.py"
app = create_app()
password = secrets.token_hex()

# The steps of `superset db upgrade`, `superset init` and `superset fab create-admin`, without starting three times.
with app.app_context():
    flask_migrate.upgrade()
with app.app_context():
    appbuilder.add_permissions(update_perms=True)
    appbuilder.sm.sync_role_definitions()
    assert appbuilder.sm.add_user("ada", "Ada", "L", "ada@example.org", appbuilder.sm.find_role("Admin"), password)
    db.session.execute(text("CREATE TABLE pets (kind text); INSERT INTO pets VALUES ('cat'), ('cat'), ('dog')"))
    db.session.commit()

client = app.test_client()
headers = {}


def call(method: str, path: str, **body: object) -> dict:
    response = client.open(f"/api/v1/{path}", method=method, json=body or None, headers=headers)
    assert response.status_code < 300, (path, response.text)
    return response.json


token = call("POST", "security/login", username="ada", password=password, provider="db")["access_token"]
headers["Authorization"] = f"Bearer {token}"
database = call("POST", "database/", database_name="own", sqlalchemy_uri=URL)["id"]
dataset = call("POST", "dataset/", database=database, schema="public", table_name="pets")["id"]
dashboard = call("POST", "dashboard/", dashboard_title="Animals")["id"]
source = {"datasource_id": dataset, "datasource_type": "table"}
chart = call("POST", "chart/", slice_name="Kinds", viz_type="table", dashboards=[dashboard], **source)["id"]
assert call("GET", f"dashboard/{dashboard}")["result"]["charts"] == ["Kinds"]
query = {"columns": ["kind"], "metrics": ["count"], "orderby": [["count", False]]}
[result] = call("POST", "chart/data", datasource={"id": dataset, "type": "table"}, queries=[query])["result"]
assert result["data"] == [{"kind": "cat", "count": 2}, {"kind": "dog", "count": 1}]

for kind, key in [("chart", chart), ("dashboard", dashboard), ("dataset", dataset), ("database", database)]:
    assert call("GET", f"{kind}/")["ids"] == [key]
    call("DELETE", f"{kind}/{key}")
    assert call("GET", f"{kind}/")["count"] == 0
