"""What a released version stored comes back whole from a backup that this one makes of it."""

import json
import os
import subprocess

import fixture
import pytest
from harness import contents, released


@pytest.mark.parametrize("version", released.versions())
def test_a_backup_of_a_released_folder_is_whole(tmp_path, version: str) -> None:
    program = os.environ.get("QUIVER_BIN")
    if not program:
        pytest.skip("QUIVER_BIN names no program")
    expected = json.loads((released.ARCHIVES / version / "expected.json").read_text())
    with fixture.started(program, str(tmp_path / "nodes")) as cluster:
        released.unpack(released.ARCHIVES / version / "killed.tar.xz", cluster.node(1).folder)
        cluster.start(1)
        cluster.wait_for("a server", lambda: cluster.connect(1))
        with cluster.connect() as connection:
            connection.execute(f"BACKUP TO '{tmp_path}/place'")
        cluster.terminate(1)
        restored = cluster.node(2).folder / "data"
        subprocess.run([program, "restore", tmp_path / "place", "--data-dir", restored], check=True)
        cluster.start(2, joins=False)
        cluster.wait_for("a server", lambda: cluster.connect(2))
        found = contents.answers(lambda: cluster.connect(2), expected)
    assert {question: found[question] for question in expected} == expected
