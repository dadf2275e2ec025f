"""Reads the metrics of a node."""

import urllib.request

from harness import nodes


def fetch(url: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, timeout=nodes.PATIENCE) as response:
        return response.read().decode()


def parse(text: str) -> dict[str, float]:
    """The value of each sample, by its name with its labels."""
    samples = (line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
    return {series: float(value) for series, value in samples}


def text_of(node: nodes.Node) -> str:
    return fetch(f"http://{node.host}:{node.http}/metrics")


def of(node: nodes.Node) -> dict[str, float]:
    return parse(text_of(node))
