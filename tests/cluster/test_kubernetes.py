"""The manifest for Kubernetes is what Kubernetes takes, and names options that the program has."""

import pathlib
import re
import subprocess

import kubernetes_validate
import yaml
from harness import nodes

MANIFEST = pathlib.Path(__file__).parent.parent.parent / "packaging" / "kubernetes" / "quiver.yaml"


def test_the_manifest_fits_its_schema():
    for resource in yaml.safe_load_all(MANIFEST.read_text()):
        kubernetes_validate.validate(resource, "1.30", strict=True)


def test_its_options_are_the_programs():
    usage = subprocess.run([nodes.binary(), "start", "--help"], capture_output=True, text=True, check=True).stdout
    known = set(re.findall(r"--[a-z-]+", usage))
    used = set(re.findall(r"- (--[a-z-]+)=", MANIFEST.read_text()))
    assert used and used <= known, used - known
