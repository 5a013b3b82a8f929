"""Mutants of turns, grants, and what is written where in the shared file."""

from tests.mutants.mutant import Mutant

TURNS = "tests/scenarios/test_turns.py"
FILE = "tests/scenarios/test_file.py"
COPIES = "tests/scenarios/test_copies.py"
EFFECTS = "tests/scenarios/test_effects.py"
BALLOTS = "tests/scenarios/test_rounds_and_ballots.py"
SHARED = "tests/component/node/disk/test_shared_file.py"

MUTANTS = (
    Mutant(
        "append instead of pwrite",
        "39",
        "disk/shared_file.py",
        "self._storage.pwrite(self._handle, data, start) != len(data)",
        "self._storage.pwrite(self._handle, data, size) != len(data)",
        (SHARED,),
    ),
    Mutant(
        "a grant's digest not compared",
        "39",
        "core/turns.py",
        " or round_.digest != grant.digest:",
        ":",
        (TURNS,),
    ),
    Mutant(
        "undecided rounds written",
        "39",
        "core/turns.py",
        "while leader.chain is None and core.upto.written < core.log.decided:",
        "while leader.chain is None and core.upto.written < core.log.last.index:",
        (TURNS, BALLOTS),
    ),
    Mutant(
        "the file is truncated on opening",
        "40",
        "disk/storage.py",
        "os.O_RDWR | platform.O_BINARY",
        "os.O_TRUNC | os.O_RDWR | platform.O_BINARY",
        (SHARED,),
    ),
    Mutant(
        "a write cuts what is behind it",
        "40",
        "disk/shared_file.py",
        "                write_all(self._storage, self._handle, data, start)\n",
        "                write_all(self._storage, self._handle, data, start)\n"
        "            self._storage.truncate(self._handle, start + len(data))\n",
        (SHARED,),
    ),
    Mutant(
        "a repair cuts what is behind it",
        "40",
        "disk/shared_file.py",
        "                position += len(chunk)\n",
        "                position += len(chunk)\n            self._storage.truncate(self._handle, position)\n",
        (SHARED, EFFECTS),
    ),
    Mutant(
        "holes in the file",
        "41",
        "disk/shared_file.py",
        "            if size < start:\n                return size\n",
        "",
        (SHARED,),
    ),
    Mutant(
        "a short file is not repaired",
        "41",
        "core/turns.py",
        "    if refused.short:\n        file_repair.recheck_file(core)\n        return\n",
        "",
        (FILE,),
    ),
    Mutant(
        "stale grant accepted",
        "42",
        "core/consensus.py",
        "elif message.term < core.term:",
        "elif message.term < core.term and not isinstance(message, Grant):",
        (TURNS,),
    ),
    Mutant(
        "a superseded writer passes its turn on",
        "42",
        "core/turns.py",
        "if write.term != core.term or leader is None:",
        "if leader is None:",
        (TURNS,),
    ),
    Mutant(
        "nobody takes over a turn that stalls",
        "43",
        "core/turns.py",
        "if leader.chain is not None and core.now - leader.chain.progress_at >= core.timing.turn_timeout:",
        "if False:",
        (TURNS,),
    ),
    Mutant(
        "a node that is down is waited for",
        "43",
        "core/turns.py",
        "        if not progress.is_connected\n        or progress",
        "        if progress",
        (TURNS,),
    ),
    Mutant(
        "a takeover compares nothing",
        "44",
        "core/state.py",
        "    state: FileState = FileState.UNCHECKED\n",
        "    state: FileState = FileState.GOOD\n",
        (FILE, EFFECTS),
    ),
    Mutant(
        "a takeover compares from what was written",
        "44",
        "core/file_repair.py",
        "_start_compare(core, core.upto.synced, reopen=True)",
        "_start_compare(core, core.upto.written, reopen=True)",
        (FILE,),
    ),
    Mutant(
        "synced without fsync",
        "44",
        "core/file_repair.py",
        "    if core.last_in_file > core.upto.synced:\n        core.out.sync.append(core.last_in_file)\n",
        "    if core.last_in_file > core.upto.synced:\n        core.upto.synced = core.last_in_file\n",
        (FILE, EFFECTS),
    ),
    Mutant(
        "a foreign tail is written into",
        "40",
        "core/file_repair.py",
        "        if compared.size > end and not core.seen_written and",
        "        if False and",
        (EFFECTS,),
    ),
    Mutant(
        "a failed fsync of the shared file is tried again and nothing else",
        "45",
        "core/file_repair.py",
        "    _mark_unchecked(core, core.now + delay)\n",
        "",
        (EFFECTS,),
    ),
    Mutant(
        "a copy grows without permission",
        "71",
        "core/file_repair.py",
        "    return min(core.upto.written, core.log.decided)\n",
        "    return core.log.decided\n",
        (COPIES,),
    ),
    Mutant(
        "an answer before the node's copy has the message",
        "72",
        "core/state.py",
        "return self.upto.copied if self.has_copy else self.upto.written",
        "return self.upto.written",
        (COPIES,),
    ),
    Mutant(
        "a node believes its copy when it starts",
        "73",
        "startup.py",
        "copied = log.find_offset(prefix.matching_bytes)",
        "copied = synced",
        (EFFECTS,),
    ),
)
