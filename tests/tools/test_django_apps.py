"""Django's own apps, from their first migration to none, with related rows that are edited in the admin site."""

import io
import re
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

import django
import pytest
from django.apps import apps
from django.conf import settings
from django.core.management import call_command
from django.db import connection, models
from django.test import Client, override_settings
from django.urls import path
from harness import servers

APPS = ["admin", "auth", "contenttypes", "flatpages", "messages", "redirects", "sessions", "sites"]
TABLES = [
    "auth_group", "auth_group_permissions", "auth_permission", "auth_user", "auth_user_groups",
    "auth_user_user_permissions", "django_admin_log", "django_content_type", "django_flatpage", "django_flatpage_sites",
    "django_migrations", "django_redirect", "django_session", "django_site",
]  # fmt: skip
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "django.contrib.flatpages.middleware.FlatpageFallbackMiddleware",
    "django.contrib.redirects.middleware.RedirectFallbackMiddleware",
]
TEMPLATES = {
    "BACKEND": "django.template.backends.django.DjangoTemplates",
    "OPTIONS": {
        "context_processors": [
            "django.template.context_processors.request",
            "django.contrib.auth.context_processors.auth",
            "django.contrib.messages.context_processors.messages",
        ],
        "loaders": [
            (
                "django.template.loaders.locmem.Loader",
                {"flatpages/default.html": "{{ flatpage.title }}: {{ flatpage.content }}"},
            ),
            "django.template.loaders.app_directories.Loader",
        ],
    },
}


@pytest.fixture(scope="module")
def project() -> Iterator[None]:
    """Settings with all of the apps. Other tests of this process may have settings, and so other apps, already."""
    if not settings.configured:
        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql"}}, SECRET_KEY="unused")
        django.setup()
    with override_settings(
        ALLOWED_HOSTS=["testserver"],
        DATABASE_ROUTERS=[],
        MIDDLEWARE=MIDDLEWARE,
        PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
        SITE_ID=1,
        STATIC_URL="static/",
        TEMPLATES=[TEMPLATES],
        USE_TZ=True,
        INSTALLED_APPS=[f"django.contrib.{app}" for app in APPS],
    ):
        from django.contrib import admin

        with override_settings(ROOT_URLCONF=(path("admin/", admin.site.urls),)):
            yield


@pytest.fixture
def empty(project: None, database: servers.Server) -> Iterator[None]:
    """An empty database behind Django's connection."""
    connection.settings_dict.update(
        NAME=database.database,
        USER=database.user,
        PASSWORD=database.password,
        HOST=database.host,
        PORT=str(database.port),
    )
    yield
    connection.close()


@pytest.fixture
def admin(empty: None) -> Client:
    """A browser in which the superuser has logged in."""
    run("migrate")
    model("auth.User").objects.create_superuser("root", "root@example.org", "secret")
    browser = Client()
    page = post(browser, "/admin/login/?next=/admin/", username="root", password="secret")
    assert "Site administration" in page and "Welcome" in page
    return browser


def run(*command: str, **options: str) -> str:
    """What the command prints."""
    out = io.StringIO()
    call_command(*command, no_color=True, stdout=out, **options)
    return out.getvalue()


def model(name: str) -> type[models.Model]:
    """Models cannot be imported before there are settings."""
    return apps.get_model(name)


def text(response: object) -> str:
    """A page without tags, each run of white space as one space."""
    assert response.status_code == HTTPStatus.OK
    return " ".join(re.sub("<[^>]*>", " ", response.content.decode()).split())


def get(browser: Client, address: str) -> str:
    return text(browser.get(address))


def post(browser: Client, address: str, /, **fields: object) -> str:
    """The page that the browser is sent to after the form."""
    return text(browser.post(address, fields, follow=True))


def tables() -> list[str]:
    return sorted(connection.introspection.table_names())


def test_there_and_back(empty: None) -> None:
    assert "Applying admin.0001_initial... OK" in run("migrate")
    assert tables() == TABLES
    assert run("makemigrations", "--check", "--dry-run") == "No changes detected\n"
    assert list(model("sites.Site").objects.values_list("id", "domain")) == [(1, "example.com")]
    assert model("auth.Permission").objects.filter(content_type__app_label="auth").count() == 12
    model("auth.User").objects.create_user("ada").groups.create(name="writers")
    for app in ["flatpages", "redirects", "sites", "sessions", "admin", "auth", "contenttypes"]:
        assert f"Unapplying {app}.0001_initial... OK" in run("migrate", app, "zero")
    assert tables() == ["django_migrations"]
    assert "[X]" not in run("showmigrations")


def test_rows_with_foreign_keys_in_the_admin_site(admin: Client) -> None:
    page = post(admin, "/admin/sites/site/add/", domain="example.org", name="second")
    assert "The site “ example.org ” was added successfully." in page
    site = model("sites.Site").objects.get(domain="example.org")
    for old in ["/a/", "/b/"]:
        post(admin, "/admin/redirects/redirect/add/", site=site.pk, old_path=old, new_path="/new/")
    page = post(admin, "/admin/redirects/redirect/add/", site=site.pk, old_path="/a/", new_path="/other/")
    assert "Redirect with this Site and Redirect from already exists." in page
    page = get(admin, "/admin/redirects/redirect/?q=/A&site__id__exact=" + str(site.pk))
    assert "/a/ /new/" in page and "/b/" not in page and "1 result" in page

    redirect = model("redirects.Redirect").objects.get(old_path="/b/")
    page = post(admin, f"/admin/redirects/redirect/{redirect.pk}/change/", site=1, old_path="/b/", new_path="/moved/")
    assert "was changed successfully" in page
    redirect.refresh_from_db()
    assert (redirect.site.domain, redirect.new_path) == ("example.com", "/moved/")
    assert "Changed Site and Redirect to." in get(admin, f"/admin/redirects/redirect/{redirect.pk}/history/")

    delete = f"/admin/sites/site/{site.pk}/delete/"
    assert "Redirect: /a/ ---&gt; /new/" in get(admin, delete)
    assert "was deleted successfully" in post(admin, delete, post="yes")
    assert list(model("redirects.Redirect").objects.values_list("old_path", flat=True)) == ["/b/"]


def test_groups_and_permissions(admin: Client) -> None:
    allowed = model("auth.Permission").objects.filter(codename__in=["view_site", "add_flatpage"])
    post(admin, "/admin/auth/group/add/", name="writers", permissions=[permission.pk for permission in allowed])
    post(
        admin,
        "/admin/auth/user/add/",
        username="ada",
        password1="Qw3rty-uiop",
        password2="Qw3rty-uiop",
        usable_password="true",
    )
    ada = model("auth.User").objects.get(username="ada")
    group = ada.groups.model.objects.get()
    day = {"date_joined_0": "2024-02-29", "date_joined_1": "12:30:00"}
    post(
        admin,
        f"/admin/auth/user/{ada.pk}/change/",
        username="ada",
        is_active="on",
        is_staff="on",
        groups=[group.pk],
        **day,
    )
    assert get(admin, f"/admin/auth/user/?groups__id__exact={group.pk}&is_staff__exact=1").count("ada") == 1

    browser = Client()
    page = post(browser, "/admin/login/?next=/admin/", username="ada", password="Qw3rty-uiop")
    assert "Flat pages" in page and "Sites" in page and "Redirects" not in page
    assert browser.get("/admin/auth/user/").status_code == HTTPStatus.FORBIDDEN
    assert model("sessions.Session").objects.count() == 2
    browser.post("/admin/logout/")
    assert model("sessions.Session").objects.count() == 1
    assert "Log in" in text(browser.get("/admin/", follow=True))


def test_pages_and_redirects(admin: Client) -> None:
    post(admin, "/admin/flatpages/flatpage/add/", url="/about/", title="About", content="us", sites=[1])
    post(admin, "/admin/redirects/redirect/add/", site=1, old_path="/who/", new_path="/about/")
    post(admin, "/admin/redirects/redirect/add/", site=1, old_path="/gone/", new_path="")
    assert get(Client(), "/about/") == "About: us"
    assert text(Client().get("/who/", follow=True)) == "About: us"
    assert Client().get("/gone/").status_code == HTTPStatus.GONE
    assert Client().get("/never/").status_code == HTTPStatus.NOT_FOUND


def test_rows_to_a_file_and_back(admin: Client, tmp_path: Path) -> None:
    user = model("auth.User").objects.get()
    user.groups.create(name="writers").permissions.set(model("auth.Permission").objects.filter(codename="add_user"))
    rows = tmp_path / "rows.json"
    run("dumpdata", natural_foreign=True, exclude=["contenttypes", "auth.permission", "sessions"], output=str(rows))
    run("flush", interactive=False)
    assert model("auth.User").objects.count() == 0
    run("loaddata", str(rows))
    assert model("auth.User").objects.get().get_all_permissions() >= {"auth.add_user", "sites.add_site"}
    assert model("auth.Group").objects.get(permissions__codename="add_user").user_set.get().username == "root"
    assert model("auth.User").objects.create(username="next").pk == user.pk + 1
