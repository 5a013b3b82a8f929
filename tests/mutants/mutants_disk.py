"""Mutants of invariants 19 to 28 and 51: the journal, its recovery, the state file and the frames between nodes."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

JOURNAL = "tests/component/node/disk/test_journal.py"
DISK = "tests/component/node/disk/test_journal_disk.py"
DAMAGE = "tests/component/node/disk/test_journal_damage.py"
SHARED = "tests/component/node/disk/test_shared_file.py"
HOSTILE = "tests/unit/node/protocol/test_codec_hostile.py"
EFFECTS = "tests/scenarios/test_effects.py"

MUTANTS = (
    Mutant(
        "append without fsync",
        "1",
        "disk/segments.py",
        "        write_all(storage, self._handle, frame, start)\n        storage.fdatasync(self._handle)\n",
        "        write_all(storage, self._handle, frame, start)\n",
        (DISK, EFFECTS),
    ),
    Mutant(
        "vote without fsync",
        "1",
        "disk/state_file.py",
        "                write_all(self._storage, self._handle, slot, offset)\n"
        "                self._storage.fdatasync(self._handle)\n",
        "                write_all(self._storage, self._handle, slot, offset)\n",
        (DISK, EFFECTS),
    ),
    Mutant(
        "saved terms fall", "5", "disk/state_file.py", "assert state.term >= self.state.term, f", "assert True, f", (JOURNAL,)
    ),
    Mutant(
        "length of a record not checked",
        "19",
        "disk/frames.py",
        "        if length > min(self._size - offset - FRAME_HEADER_BYTES, MAX_PAYLOAD):\n            return None\n",
        "",
        (DAMAGE,),
    ),
    Mutant(
        "crc not checked",
        "19",
        "disk/frames.py",
        "        if zlib.crc32(payload, zlib.crc32(header[_FRAME_PREFIX.size :], self._seed)) != checksum:\n"
        "            return None\n",
        "",
        (DAMAGE,),
    ),
    Mutant(
        "torn record kept",
        "20",
        "disk/journal.py",
        "        if tail is not TailState.CLEAN:\n            scan.remove_tail(end)\n",
        "",
        (DAMAGE,),
    ),
    Mutant(
        "torn record is not kept aside",
        "20",
        "disk/replay.py",
        "            if data_end > end.offset:\n",
        "            if False:\n",
        (DAMAGE,),
    ),
    Mutant(
        "intact records after a broken one are ignored",
        "21",
        "disk/replay.py",
        "if has_leftovers and self._has_intact_frame_after(end, later):",
        "if False:",
        (DAMAGE,),
    ),
    Mutant(
        "watermark ignored",
        "21",
        "disk/replay.py",
        "if self._watermark is None or self._watermark > end.frame_number:",
        "if False:",
        (DAMAGE,),
    ),
    Mutant(
        "corruption is mistaken for a torn write",
        "21",
        "disk/journal.py",
        "        if tail is TailState.CORRUPT:\n",
        "        if False:\n",
        (DAMAGE,),
    ),
    Mutant(
        "a recovering node keeps its term",
        "21",
        "startup.py",
        "hard_state = HardState(hard_state.term + 1, None, True)",
        "hard_state = HardState(hard_state.term, None, True)",
        (EFFECTS,),
    ),
    Mutant(
        "gaps in the replay",
        "22",
        "disk/replay.py",
        "        if frame.after > self.round_map.last:\n",
        "        if False:\n",
        (JOURNAL,),
    ),
    Mutant("gaps in the journal", "22", "disk/journal.py", "        if after > last:\n", "        if False:\n", (JOURNAL,)),
    Mutant(
        "fsync error tried again",
        "24",
        "disk/segments.py",
        "        write_all(storage, self._handle, frame, start)\n        storage.fdatasync(self._handle)\n",
        "        write_all(storage, self._handle, frame, start)\n        try:\n"
        "            storage.fdatasync(self._handle)\n        except OSError:\n"
        "            storage.fdatasync(self._handle)\n",
        (DISK, EFFECTS),
    ),
    Mutant(
        "a failed journal is used again",
        "24",
        "disk/journal.py",
        "        if self._failed is not None:\n            raise self._failed\n",
        "        return\n",
        (DISK,),
    ),
    Mutant(
        "a tail that may not be fsynced is not rewritten",
        "24",
        "disk/segments.py",
        "        for offset in range(end.unsynced_offset, end.offset, _COPY_BYTES):\n",
        "        for offset in range(0):\n",
        (DISK,),
    ),
    Mutant(
        "a vote that may not be fsynced is not rewritten",
        "24",
        "disk/state_file.py",
        "            file.save(file.state)\n",
        "",
        (DISK,),
    ),
    Mutant(
        "short write not looped",
        "25",
        "disk/storage.py",
        "    if written == len(data):\n        return\n",
        "    if written:\n        return\n",
        (DISK, SHARED),
    ),
    Mutant(
        "no fsync of the directory",
        "26",
        "disk/storage.py",
        "        storage.fsync_dir(directory)\n    except",
        "    except",
        (DISK, SHARED),
    ),
    Mutant(
        "no fsync before the rename",
        "26",
        "disk/storage.py",
        "        storage.fdatasync(handle)\n        storage.rename(",
        "        storage.rename(",
        (DISK, SHARED),
    ),
    Mutant(
        "a new output.txt without fsync of its directory",
        "26",
        "disk/shared_file.py",
        "            self._storage.fsync_dir(self._directory)  #",
        "            #",
        (SHARED,),
    ),
    Mutant(
        "foreign journal accepted", "27", "disk/state_file.py", "    if stored_tag != tag:\n", "    if False:\n", (JOURNAL,)
    ),
    Mutant(
        "a second process may use the data directory",
        "27",
        "disk/data_dir.py",
        "    if not storage.lock(lock):\n",
        "    if False:\n",
        (JOURNAL,),
    ),
    Mutant(
        "start empty without the state",
        "28",
        "disk/data_dir.py",
        "        if has_journal:\n",
        "        if False:\n",
        (JOURNAL,),
    ),
    Mutant(
        "start empty without the rounds",
        "28",
        "disk/data_dir.py",
        "    if not has_journal and state_file.state != HardState() and not state_file.state.recovering:",
        "    if False:\n",
        (JOURNAL,),
    ),
    Mutant(
        "an older state file accepted",
        "28",
        "disk/journal.py",
        "        if scan.term > self.state.term:\n",
        "        if False:\n",
        (JOURNAL,),
    ),
    Mutant(
        "a node starts although its journal was lost",
        "28",
        "disk/shared_file.py",
        "            elif old_marker != marker:\n",
        "            elif False:\n",
        (SHARED,),
    ),
    Mutant(
        "frames of another cluster are accepted",
        "51",
        "protocol/codec.py",
        "(version))\n    if cluster != tag:",
        "(version))\n    if False:",
        (HOSTILE,),
    ),
    Mutant(
        "a round may contradict itself",
        "38",
        "protocol/round_codec.py",
        "    if not _is_consistent(round_):\n",
        "    if False:\n",
        (HOSTILE,),
    ),
    Mutant(
        "whoever PEERS names may vote",
        "64",
        "disk/state_file.py",
        "        if self.members and self.members not in (members, members - {self._node}):\n",
        "        if False:\n",
        ("tests/component/node/test_members.py",),
    ),
    Mutant(
        "each node may fill the leader's whole budget",
        "65",
        "protocol/budget.py",
        "PENDING_MESSAGES // max(nodes, 1)",
        "PENDING_MESSAGES",
        ("tests/scenarios/test_sessions_and_acks.py::test_invariant_65_what_waits_on_all_nodes_fits_into_the_leader",),
    ),
    Mutant(
        "a full disk ends the node",
        "25",
        "disk/segments.py",
        "            if error.errno not in platform.DISK_FULL_ERRORS:\n",
        "            if True:\n",
        (
            "tests/e2e/faults/test_surroundings.py::test_invariant_25_a_node_whose_disk_is_full_says_so_and_goes_on_when_there_is_room",
        ),
    ),
    Mutant(
        "a new search ends an old one",
        "61",
        "core/search.py",
        "        while self._scanning and self._spent",
        "        del self._scanning[:-8]\n        while self._scanning and self._spent",
        ("tests/unit/node/core/test_search.py",),
    ),
    Mutant(
        "an empty journal needs an intact watermark",
        "28",
        "disk/segments.py",
        "if not has_segments(self._storage, self._directory):",
        "if not has_segments(self._storage, self._directory) and self._storage.stat(path) is None:",
        ("tests/component/node/disk/test_journal.py::test_invariant_28_a_node_that_has_promised_nothing_needs_no_watermark",),
    ),
    Mutant(
        "a later format is called damaged",
        "27",
        "disk/state_file.py",
        "if zlib.crc32(corrected) == checksum:",
        "if True:",
        ("tests/component/node/disk/test_journal.py::test_a_file_of_a_later_version_is_not_taken_for_a_damaged_one",),
    ),
)
