"""The ways in which an operator puts the copy of a folder back. Each leaves other traces in the file system."""

import pathlib
import shutil
from collections.abc import Callable, Iterator

Way = Callable[[pathlib.Path, pathlib.Path], None]


def new_folder(copy: pathlib.Path, folder: pathlib.Path) -> None:
    """Like `rm -r` and `mv`."""
    shutil.rmtree(folder)
    copy.rename(folder)


def changed_files(copy: pathlib.Path, folder: pathlib.Path) -> None:
    """Like `rsync -a --delete`: files that differ are replaced by new ones, and the others are left alone."""
    for source, target in _pairs(copy, folder):
        if not target.exists() or _signature(source) != _signature(target):
            temporary = target.with_name(f".{target.name}")
            shutil.copy2(source, temporary)
            temporary.replace(target)


def in_place(copy: pathlib.Path, folder: pathlib.Path) -> None:
    """Like `cp -a` or `rsync --inplace`: files keep their inodes and get the times of the copy."""
    for source, target in _pairs(copy, folder):
        shutil.copy2(source, target)


def contents(copy: pathlib.Path, folder: pathlib.Path) -> None:
    """Like `cp -r`: files keep their inodes and look as if the server had just written them."""
    for source, target in _pairs(copy, folder):
        shutil.copyfile(source, target)


WAYS: list[Way] = [new_folder, changed_files, in_place, contents]


def _signature(file: pathlib.Path) -> tuple[int, int]:
    status = file.stat()
    return status.st_size, status.st_mtime_ns


def _pairs(copy: pathlib.Path, folder: pathlib.Path) -> Iterator[tuple[pathlib.Path, pathlib.Path]]:
    """Removes the files that the copy lacks, and yields each file of the copy with its place in the folder."""
    for file in list(folder.rglob("*")):
        if file.is_file() and not (copy / file.relative_to(folder)).exists():
            file.unlink()
    for source in copy.rglob("*"):
        if source.is_file():
            target = folder / source.relative_to(copy)
            target.parent.mkdir(parents=True, exist_ok=True)
            yield source, target
