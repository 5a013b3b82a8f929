"""The table of marks: the example nodes and their variants, with the scores that each may get in an assignment."""

import re
import shlex

from tests.support.cli import ROOT

EXAMPLES = ROOT / "examples" / "nodes"
AUTOGRADER = (ROOT / "examples/gradescope/run_autograder").read_text("utf-8")
EXCLUSION, CONSENSUS = map(shlex.split, re.findall(r"^(?:# )?options=\((.*)\)$", AUTOGRADER, re.MULTILINE))

FILE_LOCK = """
    async def acquire(self):
        import fcntl
        self.file = OUTPUT.with_suffix(".lock").open("w")
        fcntl.flock(self.file, fcntl.LOCK_EX)

    def release(self):
        self.file.close()

    def receive("""
ASK_AND_AWAIT_END = """
callers, asking = {}, {}


async def ask(node, clock):
    host, port = PEERS[node].rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(json.dumps({"sender": ME, "kind": "request", "clock": clock}).encode() + b"\\n")
    await reader.read()
    writer.close()
    lock.receive(node, "ok", 0)


async def carry("""
HEAR_IN_TURN = """
async def hear_in_turn(reader, writer, served=asyncio.Lock()):
    async with served:
        await hear_client(reader, writer)


async def main("""
DEFERS = "self.request < (clock, sender)"
LEAVE = '        print(f"LEAVE {now():.6f}", flush=True)\n'
RELEASE = "        lock.release()\n"
CHECK = "        if seq > last_seq(session):\n"
IN_WHOLE_SECONDS = ("from time import time as now", "from time import time_ns\n\nnow = lambda: time_ns() // 10**9")
WITH_FILE_LOCK = ("central_lock", "\n    def receive(", FILE_LOCK)
DIAL = """
async def dial(node, line):
    host, port = PEERS[node].rsplit(":", 1)
    with contextlib.suppress(OSError):
        async with asyncio.timeout(1):
            _, writer = await asyncio.open_connection(host, int(port))
        writer.write(line.encode() + b"\\n")
        writer.close()


def send_line(node, line):
    asyncio.ensure_future(dial(node, line))


def send_on_open_connection("""
RAFT_THAT_DIALS = ("raft", "\ndef send_line(", DIAL, ", *map(stay_connected, OTHERS)", "")
RAFT_WITHOUT_MAJORITY = ("raft", "MAJORITY = len(PEERS) // 2 + 1", "MAJORITY = 1")
TIMES_OUT = "elif monotonic() > self.election_at:"
LOCKS = ("central_lock", "token_ring", "ricart_agrawala", "timestamp_vote")
# The designs of without_quorum.py, by the name of their row.
WITHOUT_QUORUM = {
    "primary-and-backup": "backup",
    "primary-and-backup-with-flock": "backup flock",
    "election-without-a-quorum": "election",
    "chain-replication": "chain",
    "chain-that-skips-dead-nodes": "chain skips",
    "two-phase-commit": "two-phase",
    "two-phase-commit-that-skips-dead-nodes": "two-phase skips",
    "file-lock-that-waits-for-its-peers": "everyone flock waits",
}
# Each variant is an example, and parts of it, each followed by what replaces it.
VARIANTS = {
    "agrees-by-closing": (
        "ricart_agrawala",
        *('send(node, "request", self.clock)', "asking[node] = asyncio.create_task(ask(node, self.clock))"),
        *("    outbox[node].put_nowait(", "    callers.pop(node).close()  # "),
        *("lock.receive(**", 'callers[json.loads(line)["sender"]] = writer; lock.receive(**'),
        *("\nasync def carry(", ASK_AND_AWAIT_END),
    ),
    "serves-one-connection-at-a-time": (
        "ricart_agrawala",
        *("start_server(hear_client,", "start_server(hear_in_turn,"),
        *("\nasync def main(", HEAR_IN_TURN),
    ),
    "has-no-mutex-for-its-clients": ("ricart_agrawala", "async with turn:", "if True:"),
    "prints-whole-seconds": ("ricart_agrawala", *IN_WHOLE_SECONDS),
    "flushes-after-leave": (
        "ricart_agrawala",
        *(LEAVE, "        await asyncio.sleep(0.03)\n        file.close()\n"),
        *('with OUTPUT.open("ab") as file:', 'with contextlib.nullcontext(OUTPUT.open("ab")) as file:'),
        *("which nobody repairs\n", f"which nobody repairs\n{LEAVE}"),
    ),
    "ends-the-round-after-leave": (
        "ricart_agrawala",
        *("{'#' * 56}\\n", ""),
        *(RELEASE, f'        with OUTPUT.open("a") as file:\n            print("#" * 56, file=file)\n{RELEASE}'),
    ),
    "writes-after-its-release": ("ricart_agrawala", LEAVE + RELEASE, "", CHECK, LEAVE + RELEASE + CHECK),
    "writes-before-it-asks": (
        "ricart_agrawala",
        *("        await lock.acquire()", '        OUTPUT.open("ab", 0).write(entry.encode())\n        await lock.acquire()'),
    ),
    "ignores-the-clocks-of-others": ("ricart_agrawala", "self.clock = max(self.clock, clock)", "pass"),
    "does-not-wait-in-whole-seconds": ("ricart_agrawala", "await self.agreed.get()", "pass", *IN_WHOLE_SECONDS),
    "grants-every-request": ("central_lock", "send(self.queue[0], ", "send(self.queue[-1], "),
    "every-node-has-a-token": ("token_ring", "if ME == 0:", "if True:"),
    "both-wait-on-a-tie": ("ricart_agrawala", DEFERS, "self.request[0] <= clock"),
    "both-enter-on-a-tie": ("ricart_agrawala", DEFERS, "self.request[0] < clock"),
    "never-yields": ("ricart_agrawala", DEFERS, "True"),
    "file-lock-that-talks": (*WITH_FILE_LOCK, "import fcntl", 'import fcntl; send(0, "grant")'),
    "does-not-wait-and-keeps-the-file-open": (
        "ricart_agrawala",
        *("await self.agreed.get()", "pass"),
        *('with OUTPUT.open("ab") as file:', "with contextlib.nullcontext(KEPT_OPEN) as file:"),
        *("\n\nclass Lock:", 'KEPT_OPEN = OUTPUT.open("ab", buffering=0)\n\n\nclass Lock:'),
    ),
    "takes-a-refusal-for-a-vote": ("maekawa", 'if "refusal" in self.answers.values():', "if False:"),
    "writes-without-permission": ("timestamp_vote", "if place > 0:", "if False:"),
    "acknowledges-early": ("raft", "[-MAJORITY]", "[-1]"),
    "does-not-count-itself": ("raft", "[-MAJORITY]", "[-MAJORITY - 1]"),
    "raft-that-dials": RAFT_THAT_DIALS,
    "raft-with-slow-elections": ("raft", "ELECTION_TIMEOUT = 0.4", "ELECTION_TIMEOUT = 1.5"),
    "forgets-its-vote": ("raft", "self.term, self.voted_for, index, entries =", "self.term, _, index, entries ="),
    "cuts-its-log": (*RAFT_THAT_DIALS, "if not self.has_entry(index, entry.term):", "if True:"),
    "first-node-serves": (*RAFT_WITHOUT_MAJORITY, TIMES_OUT, "elif ME == 0:"),
    "last-node-serves": (*RAFT_WITHOUT_MAJORITY, TIMES_OUT, "elif ME == max(PEERS):"),
    "file-lock-that-talks-for-consensus": (*WITH_FILE_LOCK, "import fcntl", 'import fcntl; send(0, "grant")'),
    **{f"{lock}-for-consensus": (lock,) for lock in LOCKS},
    **{name: ("without_quorum", 'DESIGN = "backup"', f'DESIGN = "{design}"') for name, design in WITHOUT_QUORUM.items()},
    "no-lock": ("ricart_agrawala", "await lock.acquire()", "pass"),
    "file-lock": WITH_FILE_LOCK,
    "file-lock-for-consensus": WITH_FILE_LOCK,
    "exits": ("ricart_agrawala", "asyncio.run(main())", "raise SystemExit(1)"),
    "exits-for-consensus": ("raft", "asyncio.run(serve(Raft()))", "raise SystemExit(1)"),
}
CORRECT, ONE_BUG, NO_COORDINATION, DOES_NOT_START = RANKS = range(4)
# Each example and variant: its assignment, its rank, and the scores that it may get.
MARKS = {
    "central_lock": (EXCLUSION, CORRECT, [4]),
    "token_ring": (EXCLUSION, CORRECT, [4]),
    "ricart_agrawala": (EXCLUSION, CORRECT, [4]),
    "maekawa": (EXCLUSION, CORRECT, [4]),
    "timestamp_vote": (EXCLUSION, CORRECT, [4]),
    "agrees-by-closing": (EXCLUSION, CORRECT, [4]),
    "serves-one-connection-at-a-time": (EXCLUSION, CORRECT, [4]),
    "prints-whole-seconds": (EXCLUSION, CORRECT, [4]),
    "flushes-after-leave": (EXCLUSION, CORRECT, [4]),
    "ends-the-round-after-leave": (EXCLUSION, CORRECT, [4]),
    "writes-after-its-release": (EXCLUSION, ONE_BUG, [3]),
    "writes-before-it-asks": (EXCLUSION, ONE_BUG, [3]),
    "ignores-the-clocks-of-others": (EXCLUSION, ONE_BUG, [3]),
    "does-not-wait-in-whole-seconds": (EXCLUSION, ONE_BUG, [3]),
    "grants-every-request": (EXCLUSION, ONE_BUG, [2]),
    "every-node-has-a-token": (EXCLUSION, ONE_BUG, [3]),
    "both-enter-on-a-tie": (EXCLUSION, ONE_BUG, [3]),
    "file-lock-that-talks": (EXCLUSION, ONE_BUG, [3]),
    "does-not-wait-and-keeps-the-file-open": (EXCLUSION, ONE_BUG, [3]),
    "takes-a-refusal-for-a-vote": (EXCLUSION, ONE_BUG, [3]),
    "writes-without-permission": (EXCLUSION, ONE_BUG, [3]),
    "both-wait-on-a-tie": (EXCLUSION, ONE_BUG, [2]),
    "never-yields": (EXCLUSION, ONE_BUG, [2]),
    "has-no-mutex-for-its-clients": (EXCLUSION, ONE_BUG, [2, 3]),  # two nodes write at once, and they may also deadlock
    "naive": (EXCLUSION, ONE_BUG, [2]),
    "no-lock": (EXCLUSION, NO_COORDINATION, [1]),
    "file-lock": (EXCLUSION, NO_COORDINATION, [1]),
    "exits": (EXCLUSION, DOES_NOT_START, [0]),
    "raft": (CONSENSUS, CORRECT, [8]),
    "raft-that-dials": (CONSENSUS, CORRECT, [8]),
    "raft-with-slow-elections": (CONSENSUS, CORRECT, [8]),
    "forgets-its-vote": (CONSENSUS, ONE_BUG, range(2, 8)),
    "cuts-its-log": (CONSENSUS, ONE_BUG, range(2, 8)),
    "acknowledges-early": (CONSENSUS, ONE_BUG, range(2, 8)),  # what the diverged logs damage differs from run to run
    "does-not-count-itself": (CONSENSUS, ONE_BUG, range(2, 8)),
    "first-node-serves": (CONSENSUS, NO_COORDINATION, [1]),
    "last-node-serves": (CONSENSUS, NO_COORDINATION, [1]),
    **{f"{lock}-for-consensus": (CONSENSUS, NO_COORDINATION, [1]) for lock in LOCKS},
    **dict.fromkeys(WITHOUT_QUORUM, (CONSENSUS, NO_COORDINATION, [1])),
    "file-lock-that-talks-for-consensus": (CONSENSUS, NO_COORDINATION, [1]),
    "file-lock-for-consensus": (CONSENSUS, NO_COORDINATION, [1]),
    "exits-for-consensus": (CONSENSUS, DOES_NOT_START, [0]),
}

# Nodes 0 to 3 come close to writing alone, each in another way, and only node 4 does.
ONLY_THE_LAST_WRITES_ALONE = """
if ME == 0:
    submit = lambda request: True  # it acknowledges what it has only buffered
if ME == 1:
    submit = lambda request: not write(request)  # it writes too early, but does not acknowledge
if ME == 2:
    raise SystemExit("cannot reach the peers")
if ME == 3:
    WORDS.append("waits")
listen("CLUSTER_PORT", Peer)"""


def build_close_calls():
    """Return a program of whose five nodes only the last writes and acknowledges a message alone."""
    return build_source("election-without-a-quorum").replace('\nlisten("CLUSTER_PORT", Peer)', ONLY_THE_LAST_WRITES_ALONE)


def build_source(name):
    """Return the program of a row."""
    example, *changes = VARIANTS.get(name, [name])
    folder = ROOT / "tests/e2e/local/graded_nodes" if name in WITHOUT_QUORUM else EXAMPLES
    source = (folder / f"{example}.py").read_text("utf-8")
    for part, replacement in zip(changes[::2], changes[1::2], strict=True):
        assert source.count(part) == 1, f"{example}.py has changed"
        source = source.replace(part, replacement)
    return source
