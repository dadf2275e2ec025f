"""The section on the first load and the index build. It reports the load of the shared servers."""

from page.context import PGVECTOR, QUIVER, Context, Load
from page.markdown import number, paragraph, table
from page.section import Section

Result = dict[str, Load]


def measure(context: Context) -> Result:
    return context.shared_servers().loads


def render(result: Result) -> list[str]:
    def row(name: str, load: Load) -> list[str]:
        times = [load["copy_seconds"], load["index_seconds"], load["later_seconds"]]
        return [name, *(f"{seconds:.1f}" for seconds in times), number(load["bytes"] / 1e6)]

    method = """One client loads the same table with binary `COPY`, and then creates the HNSW index. pgvector may use parallel
        workers for the build. The size is `pg_total_relation_size`, which includes the texts and the indexes."""
    header = ["", "`COPY`, s", "`CREATE INDEX`, s", "`VACUUM ANALYZE` and background work, s", "size, MB"]
    return [paragraph(method), table(header, (row(name, load) for name, load in result.items()))]


def headline(result: Result) -> str:
    own, peer = (result[name]["copy_seconds"] + result[name]["index_seconds"] for name in (QUIVER, PGVECTOR))
    return f"`COPY` and `CREATE INDEX` together take {100 * own / peer:.0f} % of pgvector's time."


SECTION = Section("loading", "Loading and indexing", measure, render, headline, shares_servers=True)
