"""The data folders that released versions wrote, which `tests/released` keeps as archives."""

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


def unpack(archive: pathlib.Path, folder: pathlib.Path) -> None:
    with tarfile.open(archive) as tar:
        tar.extractall(folder, filter="data")
