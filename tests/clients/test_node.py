"""node-postgres and postgres.js, with pgvector-node: programs that assert for themselves."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import waiting

FOLDER = Path(__file__).parent / "node"
MODULES = Path(os.environ.get("QUIVER_NODE_MODULES", FOLDER / "node_modules")).resolve()
pytestmark = pytest.mark.skipif(
    not (shutil.which("node") and MODULES.is_dir()),
    reason="needs Node.js 26 or later (https://nodejs.org) and its drivers (npm ci --prefix tests/clients/node)",
)


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("program", ["pg.js", "pg-vectors.js", "postgres.js", "postgres-vectors.js"])
def test_node(server, tmp_path, program):
    # Node.js looks for packages beside the importing file, and they may be installed outside the checkout.
    for file in [*FOLDER.glob("*.js"), FOLDER / "package.json"]:
        shutil.copy(file, tmp_path)
    (tmp_path / "node_modules").symlink_to(MODULES)
    done = subprocess.run(
        ["node", program],
        cwd=tmp_path,
        env={**os.environ, **server.environment},
        capture_output=True,
        text=True,
        timeout=waiting.PATIENCE,
    )
    assert done.returncode == 0, done.stdout + done.stderr
