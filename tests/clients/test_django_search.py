"""Django's full-text search: SearchVector, SearchQuery, SearchRank, SearchHeadline and a gin index over an expression."""

import pytest
from django.contrib.postgres.indexes import GinIndex
from django.contrib.postgres.search import SearchHeadline, SearchQuery, SearchRank, SearchVector
from django_setup import alias, connection, schema  # noqa: F401

# isort: split
from django_app.models import Item

pytestmark = [pytest.mark.usefixtures("items"), pytest.mark.one_of("alias")]
WORDS = SearchVector("name", weight="A", config="english") + SearchVector("category", weight="B", config="english")


@pytest.fixture
def items(schema):  # noqa: F811
    rows = [("sleeping cats", "pets"), ("pet food", "cats"), ("fast trains", "travel")]
    Item.objects.bulk_create(Item(name=name, category=category, stock=1) for name, category in rows)


def found(text, **options):
    matching = Item.objects.annotate(words=WORDS).filter(words=SearchQuery(text, config="english", **options))
    return sorted(matching.values_list("name", flat=True))


@pytest.mark.slow
def test_kinds_of_queries():
    assert found("cat") == ["pet food", "sleeping cats"]
    assert found("cats sleep", search_type="phrase") == []
    assert found("cat -food", search_type="websearch") == ["sleeping cats"]
    assert found("tra:* & !cat", search_type="raw") == ["fast trains"]
    assert Item.objects.filter(name__search="trains").count() == 1


def test_ranks_and_headlines():
    query = SearchQuery("cat", config="english")
    ranked = Item.objects.annotate(rank=SearchRank(WORDS, query), line=SearchHeadline("name", query, config="english"))
    assert list(ranked.filter(rank__gt=0.01).order_by("-rank").values_list("line", "rank")) == [
        ("sleeping <b>cats</b>", pytest.approx(0.6079271)),
        ("pet food", pytest.approx(0.24317084)),
    ]
    dense = SearchRank(WORDS, query, weights=[0.1, 0.1, 1.0, 0.2], cover_density=True)
    assert Item.objects.annotate(rank=dense).order_by("-rank").first().name == "pet food"


@pytest.mark.slow
def test_an_index_of_words(request):
    with request.getfixturevalue("connection").schema_editor() as editor:
        editor.add_index(Item, GinIndex(WORDS, name="item_words"))
    Item.objects.filter(name="fast trains").update(category="cat")
    assert found("cats") == ["fast trains", "pet food", "sleeping cats"]
