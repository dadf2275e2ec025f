"""Node.js tools that own the schema: programs that go from an empty database to rows and back, and assert for themselves."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import servers

FOLDER = Path(__file__).parent / "node"


@pytest.mark.parametrize("tool", ["drizzle", "typeorm", "sequelize", "knex", "prisma"])
def test_node_tool(database: servers.Server, tool: str) -> None:
    node = shutil.which("node")
    assert node, "node is needed; `npm ci` in tests/tools/node installs the tools"
    done = subprocess.run(
        [node, f"{tool}/program.js"],
        cwd=FOLDER,
        env={**os.environ, **database.environment},
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
