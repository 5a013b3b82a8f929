"""The choice of one reason among those that the nodes give."""

import itertools

from node_runtime.client.obstacles import SHORTAGE, Obstacle, Obstacles
from node_runtime.protocol.config import Address

ADDRESSES = [Address("host", 5000 + node) for node in range(3)]


def test_the_reason_does_not_depend_on_the_node_that_was_asked_last():
    for answers in itertools.permutations(zip(ADDRESSES, ["wrong_cluster", "no_quorum", "no_quorum"], strict=True)):
        obstacles = Obstacles()
        for address, code in answers:
            obstacles.note_rejection(address, code, f"{address} says so.")
        assert obstacles.choose_main(ADDRESSES) == ("no_quorum", "host:5001 says so")


def test_a_reason_ends_only_with_the_node_that_gave_it():
    obstacles = Obstacles()
    obstacles.note_rejection(ADDRESSES[0], "no_quorum", "")
    obstacles.note_failure(ADDRESSES[1], None)
    assert obstacles.choose_main(ADDRESSES).code == "no_quorum"
    assert obstacles.choose_main(ADDRESSES[1:]) is None
    obstacles.note_failure(ADDRESSES[0], None)
    assert obstacles.choose_main(ADDRESSES) is None


def test_a_lack_of_descriptors_comes_first_until_a_connection_is_opened():
    obstacles = Obstacles()
    obstacles.note_rejection(ADDRESSES[0], "no_quorum", "")
    obstacles.note_failure(ADDRESSES[1], Obstacle(SHORTAGE, "Too many open files"))
    assert obstacles.choose_main(ADDRESSES).code == "shortage"
    obstacles.note_connection()
    assert obstacles.choose_main(ADDRESSES).code == "no_quorum"


def test_the_reasons_may_be_forgotten_while_a_logging_thread_chooses_one():
    obstacles = Obstacles()
    lookups = itertools.count()

    class InterruptedAddress:
        def __hash__(self):
            if next(lookups) == 2:  # after it was stored, and found once
                obstacles.clear()
            return 0

    address = InterruptedAddress()
    obstacles.note_rejection(address, "no_quorum", "")
    assert obstacles.choose_main([address]).code == "no_quorum"
