"""Builds, lints and runs the Rust code.

One cargo command builds all targets, so that no crate is compiled twice with different features. The script
`compile-and-lint` runs clippy as part of that build.
"""

import hashlib
import json
import shutil
from collections.abc import Sequence
from pathlib import Path

from .paths import INSTALLED, LOGS
from .schedule import Runner, StepFailed

# Cargo's messages about what the last build has made.
ARTIFACTS = LOGS / "artifacts.json"
UNIT_TESTS, SERVER_TESTS = {"lib", "bin"}, {"test"}


def check_format(runner: Runner) -> None:
    runner.run("cargo", "fmt", "--all", "--check")


def wrapper() -> Path:
    """A copy of `compile-and-lint` that is named by its content, because cargo notices only a change of a wrapper's path."""
    script = Path(__file__).with_name("compile-and-lint")
    copy = INSTALLED / f"{script.name}-{hashlib.sha256(script.read_bytes()).hexdigest()[:12]}"
    copy.parent.mkdir(parents=True, exist_ok=True)
    if not copy.exists():
        shutil.copy(script, copy)
    return copy


def build(runner: Runner) -> None:
    options = ["--workspace", "--all-targets", "--locked", "--timings", "--message-format=json-render-diagnostics"]
    runner.run("cargo", "build", *options, env={"RUSTC_WORKSPACE_WRAPPER": str(wrapper())}, stdout=ARTIFACTS)


def check_documentation(runner: Runner) -> None:
    options = ["--workspace", "--locked", "--no-deps", "--document-private-items"]
    runner.run("cargo", "doc", *options, env={"RUSTDOCFLAGS": "-D warnings"})


def build_as_released(runner: Runner) -> None:
    """Builds the server without the features that the unit tests turn on, as `cargo run` and a release do."""
    runner.run("cargo", "build", "--locked", "--package", "quiver", "--package", "s3-server")


def run_tests(runner: Runner, kinds: set[str], arguments: Sequence[str] = ()) -> None:
    """Runs the test binaries of these kinds of targets as cargo would, also after one of them has failed."""
    messages = [json.loads(line) for line in ARTIFACTS.read_text().splitlines()]
    binaries = [it for it in messages if it.get("executable") and it["profile"]["test"]]
    binaries = [it for it in binaries if kinds.intersection(it["target"]["kind"])]
    failed = not binaries
    for binary in sorted(binaries, key=lambda it: it["manifest_path"]):
        package = Path(binary["manifest_path"]).parent
        env = {"CARGO_MANIFEST_DIR": str(package), "CARGO_PKG_NAME": binary["target"]["name"].replace("_", "-")}
        try:
            runner.run(binary["executable"], "--quiet", *arguments, env=env, cwd=package)
        except StepFailed:
            failed = True
    if failed:
        raise StepFailed
