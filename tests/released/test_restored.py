"""What a released version stored comes back whole from a backup that this one makes of it."""

import subprocess

import fixture
import pytest
from harness import nodes, released


@pytest.mark.slow
@pytest.mark.one_of("version")
@pytest.mark.parametrize("version", released.versions())
def test_a_backup_of_a_released_folder_is_whole(tmp_path, version: str) -> None:
    with fixture.started(nodes.binary(), str(tmp_path / "nodes")) as cluster:
        released.unpack(released.ARCHIVES / version / "killed.tar.xz", cluster.node(1).folder)
        fixture.set_clock(cluster, version)
        fixture.start(cluster)
        with cluster.connect() as connection:
            connection.execute(f"BACKUP TO '{tmp_path}/place'")
        cluster.terminate(1)
        restored = cluster.node(2).folder / "data"
        subprocess.run([nodes.binary(), "restore", tmp_path / "place", "--data-dir", restored], check=True)
        fixture.set_clock(cluster, version, days=2, number=2)
        fixture.start(cluster, number=2)
        assert fixture.compare(cluster, released.expected(version), "restored") == []
