"""The data folders that released versions wrote, which `tests/released` keeps as archives."""

import json
import pathlib
import tarfile

# Resolved, because the package may have been found through a link.
ARCHIVES = pathlib.Path(__file__).resolve().parent.parent / "released"


def versions() -> list[str]:
    """Those that there are folders of."""
    return sorted(path.parent.name for path in ARCHIVES.glob("*/expected.json"))


def with_cluster() -> list[str]:
    """Those that there are folders of a cluster of."""
    return sorted(path.parent.name for path in ARCHIVES.glob("*/cluster.tar.xz"))


def with_backup() -> list[str]:
    """The versions of which there is a backup."""
    return sorted(path.parent.name for path in ARCHIVES.glob("*/backup.tar.xz"))


def with_bucket() -> list[str]:
    """The versions of which there is a bucket."""
    return sorted(path.parent.name for path in ARCHIVES.glob("*/bucket.tar.xz"))


def expected(version: str) -> dict[str, object]:
    """The answers of that version, by the names of the queries."""
    return json.loads((ARCHIVES / version / "expected.json").read_text())


def unpack(archive: pathlib.Path, folder: pathlib.Path) -> None:
    with tarfile.open(archive) as tar:
        # Debian 12's Python has no filters. Later versions warn unless one is chosen.
        tar.extraction_filter = getattr(tarfile, "data_filter", None)
        tar.extractall(folder)
