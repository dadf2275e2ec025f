"""Nodes compare versions to decide what they may send each other, so no two releases may share one."""

import pathlib
import re
import tomllib

import pytest
from harness import released

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))


@pytest.mark.parametrize("release", released.versions())
def test_the_version_is_higher_than_that_of_a_release(release: str, tmp_path: pathlib.Path) -> None:
    released.unpack(released.ARCHIVES / release / "stopped.tar.xz", tmp_path)
    # The footer of each Parquet file names the version that wrote it.
    files = (path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
    written_by = {found.decode() for data in files for found in re.findall(rb"quiver (\d+\.\d+\.\d+)", data)}
    assert written_by
    assert numbers(VERSION) > max(map(numbers, written_by)), "raise the version in Cargo.toml after each release"


@pytest.mark.parametrize(
    ("file", "key"),
    [
        ("kubernetes/quiver.yaml", "image: quiver:"),
        ("docker/compose.yaml", "image: quiver:"),
        ("helm/quiver/Chart.yaml", "appVersion: "),
    ],
)
def test_the_deployments_name_this_version(file: str, key: str) -> None:
    assert f"{key}{VERSION}\n" in (ROOT / "packaging" / file).read_text()
