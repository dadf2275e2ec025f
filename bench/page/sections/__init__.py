"""The sections of the page. They are measured and printed in this order, so the most important ones come first."""

from typing import Any

from page.section import Section
from page.sections import (
    chunks,
    clusters,
    cold_reads,
    contention,
    databases,
    equal_recall,
    failover,
    filters,
    imports,
    ingest,
    libraries,
    loading,
    memory,
    models,
    quantization,
    searches,
    statements,
    subscriptions,
    text,
)

SECTIONS: list[Section[Any]] = [
    # Sections that share the loaded servers stay together, and `ingest` is their last because it changes the table.
    searches.SECTION,
    equal_recall.SECTION,
    filters.SECTION,
    databases.SECTION,
    loading.SECTION,
    memory.SECTION,
    ingest.SECTION,
    chunks.SECTION,
    libraries.SECTION,
    quantization.SECTION,
    cold_reads.SECTION,
    imports.SECTION,
    text.SECTION,
    statements.SECTION,
    contention.SECTION,
    subscriptions.SECTION,
    models.SECTION,
    clusters.SECTION,
    failover.SECTION,
]
