"""Mutants of the journal, its replay and the state file."""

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
        "crc not checked",
        "19",
        "disk/frames.py",
        "        if zlib.crc32(payload, zlib.crc32(header[_FRAME_PREFIX.size :], self._seed)) != checksum:\n"
        "            return None\n",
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
        "corruption is mistaken for a torn write",
        "21",
        "disk/journal.py",
        "        if tail is TailState.CORRUPT:\n",
        "        if False:\n",
        (DAMAGE,),
    ),
    Mutant(
        "gaps in the replay",
        "22",
        "disk/replay.py",
        "        if frame.after > self.round_map.last:\n",
        "        if False:\n",
        (JOURNAL,),
    ),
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
        "a node starts although its journal was lost",
        "28",
        "disk/shared_file.py",
        "            elif old_marker != marker:\n",
        "            elif False:\n",
        (SHARED,),
    ),
    Mutant(
        "a node writes a file that another cluster has locked",
        "119",
        "output_lock.py",
        "                os.close(handle)\n                return False\n",
        "                return True\n",
        ("tests/component/node/test_file_system.py",),
    ),
    Mutant(
        "a node writes a file that another cluster has locked under another name",
        "119",
        "output_lock.py",
        "not _lock_own_byte(handle, own_byte) or ",
        "",
        ("tests/component/node/test_file_system.py",),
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
        "whoever PEERS names may vote",
        "64",
        "disk/state_file.py",
        "        if self.members and self.members not in (members, members - {self._node}):\n",
        "        if False:\n",
        ("tests/component/node/test_members.py",),
    ),
)
