"""A simulated cluster with a checkpoint every kilobyte, which a test drives step by step with all checkers active."""

from tests.simulation.clients import SimConnection, build_message
from tests.simulation.graphs import add_messages
from tests.simulation.plan import SECOND, Plan
from tests.simulation.world import World

DEFAULTS = {"copies": True, "keep": "recent", "checkpoint_bytes": 1024, "segment_bytes": 4096, "kept_bytes": 0, "window": 4}


class CheckpointingWorld(World):
    def __init__(self, seed=1, **changes):
        super().__init__(Plan.calm(seed, **DEFAULTS | changes))
        self.start()

    @property
    def leader(self):
        return next(node for node in self.nodes if node.core is not None and node.state.is_ready_leader)

    @property
    def followers(self):
        return [node for node in self.nodes if node is not self.leader and node.is_member]

    def until(self, condition):
        limit = self.now + 1000 * 1000 * self.plan.heartbeat_ms
        self.run_until(lambda: condition() or self.now > limit)
        assert condition(), "\n".join(list(self.lines)[-20:])

    def write(self, count, client=0):
        """Send messages, wait until they are acknowledged, and leave time for background work."""
        add_messages(self.clients[client], count)
        self.until(lambda: self.clients[client].finished)
        self.wait(3 * SECOND)

    def leave_behind(self, node):
        """Kill a node, and write until all others have compacted the rounds that it lacks."""
        last = node.state.log.last.index
        node.kill()
        self.write(40)
        self.until(lambda: all(other.state.log.base.index > last + 1 for other in self.nodes if other.core and other.is_member))

    def repeat(self, node, session, seqs, text=None):
        """Resend old messages, or another text with their numbers. Return the list that will receive the answers."""
        connection = RecordingConnection(self.clients[0], node.id)
        connection.send([build_message(node.id, session, seq, 7, text or self.texts[session, seq][1]) for seq in seqs])
        return connection.answers

    def end(self):
        self.until(self.settled)
        self.finish()


class RecordingConnection(SimConnection):
    def __init__(self, client, node):
        super().__init__(client, node)
        self.answers = []

    def committed(self, session, rows, *, is_duplicate=False):
        self.answers += rows

    def failed(self, session, seq, code, *details):
        self.answers.append((seq, code))


def files(node, ending=""):
    """Return the files in a node's journal directory."""
    return sorted(name for name in node.disk.names if name.startswith("/data/journal/") and name.endswith(ending))


def restart(node):
    node.kill()
    node.boot()
    node.world.until(lambda: node.core is not None)
