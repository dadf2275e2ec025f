"""A round of `faults`. The seed determines the order of the faults, and a long run has time for all of them."""

import faults
import prerequisites
import pytest
from harness import nodes, runs


@prerequisites.own_network
def test_clients_are_told_the_truth_whatever_fails():
    print(f"python tests/cluster/faults.py --seed {runs.SEED} --backups 30")
    faults.round_of_faults(nodes.binary(), runs.SEED, runs.sized(45, 600), backup_pause=30)


@pytest.mark.long
@pytest.mark.parametrize("durability", ["disk", "bucket"])
@prerequisites.own_network
def test_nodes_of_all_roles_fail_over_a_bucket(durability):
    print(f"python tests/cluster/faults.py --seed {runs.SEED} --backups 60 --pause 0.3 --durability {durability}")
    faults.round_of_faults(nodes.binary(), runs.SEED, 400, backup_pause=60, pause=0.3, durability=durability)
