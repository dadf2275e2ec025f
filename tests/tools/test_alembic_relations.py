"""Alembic over a schema of related tables: from nothing to rows by generated and written migrations, and back."""

import enum
import textwrap
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import alembic.command
import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.config import Config
from alembic.migration import MigrationContext
from harness import servers
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

ENVIRONMENT = """
from alembic import context
import sqlalchemy

config = context.config
engine = sqlalchemy.create_engine(config.get_main_option("sqlalchemy.url"))
with engine.connect() as connection:
    context.configure(
        connection=connection,
        target_metadata=config.attributes["metadata"],
        compare_server_default=True,
        transaction_per_migration=True,
    )
    with context.begin_transaction():
        context.run_migrations()
engine.dispose()
"""

# Autogenerate creates the types of enums with their tables and drops the tables alone.
TEMPLATE = '''
"""${message}"""
from alembic import op
import sqlalchemy as sa

revision = ${repr(up_revision)}
down_revision = ${repr(down_revision)}


def upgrade():
    ${upgrades}


def downgrade():
    ${downgrades}
    sa.Enum(name="state").drop(op.get_bind())
'''

BY_HAND = """
from alembic import op
import sqlalchemy as sa

revision = "b2"
down_revision = "a1"


def upgrade():
    with op.get_context().autocommit_block():
        op.execute("ALTER TYPE state ADD VALUE IF NOT EXISTS 'withdrawn' AFTER 'published'")
    op.add_column("book", sa.Column("editor_id", sa.Integer))
    op.execute("UPDATE book SET editor_id = author_id")
    op.alter_column("book", "editor_id", nullable=False)
    op.create_foreign_key("book_editor", "book", "author", ["editor_id"], ["id"], ondelete="RESTRICT")


def downgrade():
    op.drop_constraint("book_editor", "book", type_="foreignkey")
    op.drop_column("book", "editor_id")
"""


class State(enum.Enum):
    draft = 1
    published = 2


class Base(DeclarativeBase):
    metadata = sa.MetaData(
        naming_convention={
            "ix": "ix_%(column_0_label)s",
            "uq": "uq_%(table_name)s_%(column_0_name)s",
            "ck": "ck_%(table_name)s_%(constraint_name)s",
            "fk": "fk_%(table_name)s_%(column_0_name)s_%(referred_table_name)s",
            "pk": "pk_%(table_name)s",
        }
    )


class Author(Base):
    __tablename__ = "author"
    id: Mapped[int] = mapped_column(primary_key=True)
    email: Mapped[str] = mapped_column(sa.String(100))
    mentor_id: Mapped[int | None] = mapped_column(sa.ForeignKey("author.id", ondelete="SET NULL"))
    books: Mapped[list["Book"]] = relationship(order_by="Book.title", passive_deletes=True)
    __table_args__ = (sa.Index("author_email", sa.func.lower(email), unique=True),)


class Book(Base):
    __tablename__ = "book"
    id: Mapped[int] = mapped_column(primary_key=True)
    author_id: Mapped[int] = mapped_column(sa.ForeignKey("author.id", ondelete="CASCADE"), index=True)
    title: Mapped[str] = mapped_column()
    state: Mapped[State] = mapped_column(server_default="draft")
    price: Mapped[Decimal] = mapped_column(sa.Numeric(8, 2), server_default="10")
    gross: Mapped[Decimal] = mapped_column(sa.Numeric(8, 2), sa.Computed("price * 1.07", persisted=True))
    __table_args__ = (
        sa.UniqueConstraint(author_id, title),
        sa.CheckConstraint("price >= 0", name="price"),
        sa.Index("book_one_draft", author_id, unique=True, postgresql_where=state == sa.text("'draft'")),
        sa.Index("book_words", sa.func.length(title), sa.func.coalesce(price, 0).desc()),
    )


class Edition(Base):
    __tablename__ = "edition"
    book_id: Mapped[int] = mapped_column(
        sa.ForeignKey("book.id", ondelete="CASCADE", deferrable=True, initially="DEFERRED"), primary_key=True
    )
    number: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)


class Print(Base):
    __tablename__ = "print"
    id: Mapped[int] = mapped_column(sa.Identity(always=True), primary_key=True)
    book_id: Mapped[int] = mapped_column()
    number: Mapped[int] = mapped_column()
    copies: Mapped[int] = mapped_column()
    __table_args__ = (
        sa.ForeignKeyConstraint(
            [book_id, number],
            [Edition.book_id, Edition.number],
            onupdate="CASCADE",
            ondelete="CASCADE",
            name="print_edition",
        ),
    )


@pytest.fixture
def config(database: servers.Server, tmp_path: Path) -> Config:
    (tmp_path / "versions").mkdir()
    (tmp_path / "env.py").write_text(ENVIRONMENT)
    (tmp_path / "script.py.mako").write_text(TEMPLATE.lstrip())
    config = Config()
    config.set_main_option("script_location", str(tmp_path))
    config.set_main_option("sqlalchemy.url", database.url("postgresql+psycopg"))
    config.attributes["metadata"] = Base.metadata
    return config


@pytest.fixture
def engine(config: Config) -> Iterator[sa.Engine]:
    engine = sa.create_engine(config.get_main_option("sqlalchemy.url"))
    yield engine
    engine.dispose()


@pytest.fixture
def schema(config: Config) -> None:
    """The tables, by way of a migration that Alembic writes."""
    alembic.command.revision(config, message="relations", autogenerate=True, rev_id="a1")
    alembic.command.upgrade(config, "head")


def differences(engine: sa.Engine) -> list:
    with engine.connect() as connection:
        return compare_metadata(
            MigrationContext.configure(connection, opts={"compare_server_default": True}), Base.metadata
        )


def left_over(engine: sa.Engine) -> list[str]:
    """Every table, index, sequence and enum, but for Alembic's own."""
    query = """
        SELECT relname::text FROM pg_class
        WHERE relnamespace = 'public'::regnamespace AND relname NOT LIKE 'alembic_version%'
        UNION ALL SELECT typname::text FROM pg_type WHERE typnamespace = 'public'::regnamespace AND typtype = 'e'
    """
    with engine.connect() as connection:
        return list(connection.scalars(sa.text(query)))


def add_library(session: Session) -> None:
    ada = Author(
        email="Ada@example.org", books=[Book(title="Engines"), Book(title="Notes", state=State.published, price=20)]
    )
    session.add(ada)
    session.flush()
    session.add(Author(email="bob@example.org", mentor_id=ada.id))
    session.add(Edition(book_id=ada.books[0].id, number=1))
    session.flush()
    session.add(Print(book_id=ada.books[0].id, number=1, copies=500))
    session.commit()


def test_there_and_back(config: Config, engine: sa.Engine, schema: None) -> None:
    assert differences(engine) == []
    alembic.command.check(config)
    with Session(engine) as session:
        add_library(session)
        books = session.execute(sa.select(Book.title, Book.state, Book.price, Book.gross).order_by(Book.title)).all()
    assert books == [
        ("Engines", State.draft, Decimal("10.00"), Decimal("10.70")),
        ("Notes", State.published, Decimal("20.00"), Decimal("21.40")),
    ]
    alembic.command.downgrade(config, "base")
    assert left_over(engine) == []


def test_what_autogenerate_sees(engine: sa.Engine, schema: None) -> None:
    """The catalog must tell these apart, or no difference would mean little."""
    with engine.begin() as connection:
        for change in [
            "ALTER TABLE edition DROP CONSTRAINT fk_edition_book_id_book",
            "ALTER TABLE edition ADD CONSTRAINT fk_edition_book_id_book FOREIGN KEY (book_id) REFERENCES book",
            "DROP INDEX author_email",
            "CREATE INDEX author_email ON author (upper(email))",
            "ALTER TABLE book DROP CONSTRAINT uq_book_author_id",
        ]:
            connection.execute(sa.text(change))
    found = [(difference[0], difference[1].name) for difference in differences(engine)]
    assert sorted(found) == [
        ("add_constraint", "uq_book_author_id"),
        ("add_fk", "fk_edition_book_id_book"),
        ("add_index", "author_email"),
        ("remove_fk", "fk_edition_book_id_book"),
        ("remove_index", "author_email"),
    ]


def test_constraints_hold(engine: sa.Engine, schema: None) -> None:
    with Session(engine) as session:
        add_library(session)
        for constraint, statement in {
            "author_email": "INSERT INTO author (email) VALUES ('ADA@example.org')",
            "book_one_draft": "INSERT INTO book (author_id, title) VALUES (1, 'Second draft')",
            "uq_book_author_id": "INSERT INTO book (author_id, title, state) VALUES (1, 'Notes', 'published')",
            "fk_book_author_id_author": "INSERT INTO book (author_id, title) VALUES (99, 'Nobody')",
            "print_edition": "INSERT INTO print (book_id, number, copies) VALUES (1, 2, 1)",
            "ck_book_price": "UPDATE book SET price = -1",
        }.items():
            with pytest.raises(sa.exc.IntegrityError) as caught, session.begin_nested():
                session.execute(sa.text(statement))
            assert caught.value.orig.diag.constraint_name == constraint


def test_rows_follow_what_they_refer_to(engine: sa.Engine, schema: None) -> None:
    with Session(engine) as session:
        add_library(session)
        # Deferred: the edition is there before its book.
        session.execute(sa.insert(Edition).values(book_id=7, number=1))
        session.execute(sa.insert(Book).values(id=7, author_id=2, title="Later"))
        session.execute(sa.update(Edition).where(Edition.book_id == 1).values(number=3))
        assert session.scalars(sa.select(Print.number)).all() == [3]
        session.commit()
        session.delete(session.get(Author, 1))
        session.commit()
        assert session.scalars(sa.select(Book.title)).all() == ["Later"]
        assert session.scalars(sa.select(Edition.book_id)).all() == [7]
        assert session.scalars(sa.select(Print.id)).all() == []
        assert session.execute(sa.select(Author.email, Author.mentor_id)).all() == [("bob@example.org", None)]


def test_a_migration_by_hand_over_rows(config: Config, engine: sa.Engine, schema: None, tmp_path: Path) -> None:
    with Session(engine) as session:
        add_library(session)
    (tmp_path / "versions" / "b2_by_hand.py").write_text(textwrap.dedent(BY_HAND))
    alembic.command.upgrade(config, "head")
    with engine.begin() as connection:
        assert connection.execute(sa.text("SELECT title, editor_id FROM book ORDER BY id")).all() == [
            ("Engines", 1),
            ("Notes", 1),
        ]
        connection.execute(sa.text("UPDATE book SET state = 'withdrawn' WHERE id = 2"))
        assert connection.scalars(sa.text("SELECT title FROM book ORDER BY state DESC")).all() == ["Notes", "Engines"]
    assert [difference[0] for difference in differences(engine)] == ["remove_fk", "remove_column"]
    alembic.command.downgrade(config, "a1")
    assert differences(engine) == []
    alembic.command.downgrade(config, "base")
    assert left_over(engine) == []
