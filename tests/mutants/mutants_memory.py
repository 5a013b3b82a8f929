"""Mutants that leave a reference cycle behind when a connection ends (invariant 121)."""

from tests.mutants.mutant import Mutant

LAW = "tests/component/node/test_freed_memory.py::test_invariant_121"

MUTANTS = (
    Mutant(
        "a closed connection of a client keeps its buffers of TLS",
        "121",
        "net/clients/connection.py",
        "        del self._transport\n",
        "",
        (f"{LAW}_a_node_frees_what_has_ended",),
    ),
    Mutant(
        "the two directions of a relayed connection keep each other",
        "121",
        "relay/streams.py",
        "        del self.reverse\n",
        "",
        (f"{LAW}_the_relay_frees_what_has_ended",),
    ),
)
