"""The seed and the length of a test run.

A usual run always has the same inputs. `scripts/test long` draws a new seed and repeats more.
"""

import os
from typing import TypeVar

T = TypeVar("T")

SEED = int(os.environ.get("QUIVER_SEED", "1"))
IS_LONG = os.environ.get("QUIVER_LONG") == "1"
# The default mode of `scripts/test` has to fit into the time of CI.
SKIPS_SLOW = os.environ.get("QUIVER_SKIP_SLOW") == "1"


def sized(usual: T, long: T) -> T:
    """Chooses a count or a duration by the length of the run."""
    return long if IS_LONG else usual
