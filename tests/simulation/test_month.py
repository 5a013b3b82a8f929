"""A cluster that runs for a month: messages every hour, a machine that is off every day, a lost disk every week.

Heartbeats are 100 s apart, for those of a real month would take the simulator hours.
"""

import pytest

from node_runtime.core.log import RECENT_FACTOR
from node_runtime.core.members import rejection_reason
from node_runtime.core.steps import AddMember, RemoveMember
from tests.simulation.long_lived import CheckpointingWorld, files
from tests.simulation.plan import SECOND

HOUR = 3600 * SECOND


class Month(CheckpointingWorld):
    def _read_later(self):
        for node in self.file_owners:
            self.notify.on_read(self.content(node), node)
        self.after(HOUR, self._read_later)

    def work(self, hours):
        for _ in range(hours):
            self.wait(HOUR - self.now % HOUR)
            self.write(12, client=self.rng.randrange(len(self.clients)))

    def replace(self, node):
        node.lose_disk()
        for request in RemoveMember(node.id), AddMember(node.id, f"node:{node.id}"):
            self.work(1)
            assert not rejection_reason(self.leader.state, request)
            self.leader.enqueue_input(request)
        node.boot()


@pytest.mark.parametrize("days", [2, pytest.param(31, marks=pytest.mark.long)])
def test_journals_and_memory_stay_flat(days):
    world = Month(heartbeat_ms=100_000, clients=3, messages=0, checkpoint_bytes=4096, kept_bytes=2000 // RECENT_FACTOR)
    for day in range(days):
        node = world.nodes[day % 3]
        world.work(6)
        node.crash()
        world.work(10)
        if day % 7 == 1:
            world.replace(node)
        else:
            world.work(2)
            node.boot()
        world.work(6)
        world.wait(HOUR // 2)
        for node in world.nodes:
            assert len(files(node)) <= 12
            assert len(node.state.log._rounds) + len(node.journal._map) + len(node.journal.checkpoints.files) < 20
            assert len(node.state.voters) == 3
    world.end()
    assert world.now > days * 24 * HOUR
    assert world.totals.happened["installed"] >= days
