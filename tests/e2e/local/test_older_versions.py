"""Nodes of released versions and today's nodes are one cluster while they are updated one after the other."""

import pytest

from tests.released.versions import COMMITS, code_of
from tests.support import mixed_versions
from tests.support.cli import ROOT
from tests.support.mixed_versions import NODES

mixed = mixed_versions.mixed


@pytest.mark.long
@pytest.mark.parametrize("version", COMMITS.values())
def test_invariant_89_nodes_are_updated_one_after_the_other_while_clients_write(version, mixed):
    old = code_of(version)
    for node in NODES:
        mixed.start(node, old)
    mixed.write()
    for node in NODES:
        mixed.start(node, ROOT)
        mixed.write()
        other = (node + 1) % 3
        mixed.stop(other)  # so the updated node is needed, whoever leads
        mixed.write()
        mixed.start(other, ROOT if other < node else old)
        mixed.write()
    assert mixed.texts() == mixed.sent
