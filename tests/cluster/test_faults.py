"""A short round of `faults`, other ones each day: a long one is a command of its own."""

import datetime

import faults
import pytest
from harness import network, nodes


@pytest.mark.skipif(not network.is_possible(), reason="needs root and TUN devices")
def test_clients_are_told_the_truth_whatever_fails():
    seed = datetime.datetime.now(datetime.UTC).toordinal()
    print(f"python tests/cluster/faults.py --seed {seed} --backups 30")
    faults.round_of_faults(nodes.binary(), seed, 75, backup_pause=30)
