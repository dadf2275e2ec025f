"""Applications that bring their own schema. Each directory in `apps` has a program that uses one and checks the results.

A program runs in an empty directory and finds its database in DATABASE_URL and libpq's variables. QUIVER_APPS names the
directory with the environments that `tests/tools/install` creates.
"""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import servers

HERE = Path(__file__).parent
ENVIRONMENTS = Path(os.environ.get("QUIVER_APPS", HERE.parents[1] / "target" / "apps")).absolute()
NO_TELEMETRY = {"DO_NOT_TRACK": "true", "MASTRA_TELEMETRY_DISABLED": "1", "MLFLOW_DISABLE_TELEMETRY": "true"}


@pytest.mark.parametrize("program", sorted(HERE.glob("apps/*/program.*")), ids=lambda program: program.parent.name)
def test_application(database: servers.Server, program: Path, tmp_path: Path) -> None:
    assert ENVIRONMENTS.is_dir(), "`scripts/test tools` installs the applications"
    if program.parent.name == "pgtap" and not shutil.which("apt-get"):
        pytest.skip("needs apt-get to download pgTAP (run it on Debian or Ubuntu, for example in a container)")
    if program.suffix == ".py":
        command = [ENVIRONMENTS / program.parent.name / "bin" / "python", program]
    else:
        # Node.js looks for packages beside the program.
        (tmp_path / "node_modules").symlink_to(ENVIRONMENTS / "node_modules")
        command = ["node", shutil.copy(program, tmp_path / "program.mjs")]
    # Nothing else is inherited, so that a developer's own settings cannot point an application to another service.
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "PYTHONPATH": str(HERE), **NO_TELEMETRY}
    done = subprocess.run(
        command,
        cwd=tmp_path,
        env={**environment, **database.environment, "DATABASE_URL": database.url()},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=600,
        check=False,
    )
    if done.returncode:
        pytest.fail(done.stdout[-20_000:], pytrace=False)
