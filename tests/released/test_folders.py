"""Data folders that released versions wrote open whole."""

import fixture
import pytest
from harness import nodes, released


@pytest.mark.one_of("name")
@pytest.mark.parametrize("name", fixture.FOLDERS)
@pytest.mark.parametrize("version", released.versions())
def test_a_folder_opens_whole(version: str, name: str) -> None:
    assert fixture.differences(nodes.binary(), version, name) == []


@pytest.mark.parametrize("version", released.with_backup())
def test_a_backup_is_restored_whole(version: str) -> None:
    assert fixture.differences(nodes.binary(), version, fixture.BACKUP) == []


@pytest.mark.parametrize("version", released.with_cluster())
def test_the_folders_of_a_cluster_open_whole(version: str) -> None:
    assert fixture.differences_of_cluster(nodes.binary(), version) == []


@pytest.mark.parametrize("version", released.with_bucket())
def test_a_bucket_opens_whole_and_its_archive_is_restored(version: str) -> None:
    assert fixture.differences_of_bucket(nodes.binary(), version) == []
