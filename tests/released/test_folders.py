"""Data folders that released versions wrote open whole."""

import os

import fixture
import pytest
from harness import released


@pytest.fixture
def program() -> str:
    named = os.environ.get("QUIVER_BIN")
    if not named:
        pytest.skip("QUIVER_BIN names no program")
    return named


@pytest.mark.parametrize("name", fixture.FOLDERS)
@pytest.mark.parametrize("version", released.versions())
def test_a_folder_opens_whole(program: str, version: str, name: str) -> None:
    assert fixture.differences(program, version, name) == []


@pytest.mark.parametrize("version", released.with_backup())
def test_a_backup_is_restored_whole(program: str, version: str) -> None:
    assert fixture.differences(program, version, fixture.BACKUP) == []


@pytest.mark.parametrize("version", released.with_cluster())
def test_the_folders_of_a_cluster_open_whole(program: str, version: str) -> None:
    assert fixture.differences_of_cluster(program, version) == []
