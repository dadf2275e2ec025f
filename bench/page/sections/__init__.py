"""The sections of the page. They are measured and printed in this order, so the most important ones come first."""

from typing import Any

from page.section import Section
from page.sections import (
    clusters,
    cold_reads,
    failover,
    filters,
    ingest,
    libraries,
    loading,
    memory,
    quantization,
    searches,
    statements,
    text,
)

SECTIONS: list[Section[Any]] = [
    # Sections that share the loaded servers stay together, and `ingest` is their last because it changes the table.
    searches.SECTION,
    filters.SECTION,
    loading.SECTION,
    memory.SECTION,
    ingest.SECTION,
    libraries.SECTION,
    quantization.SECTION,
    cold_reads.SECTION,
    text.SECTION,
    statements.SECTION,
    clusters.SECTION,
    failover.SECTION,
]
