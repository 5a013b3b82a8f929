"""The Raft of examples/nodes with one classic bug: `python buggy_raft.py forgets-vote [no-op]`.

Each bug overrides one method, so it does not depend on the text of the example, and fails loudly if that method is gone.
"""

import asyncio
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent / "../../../../examples/nodes"))

import raft


class CommitsOldTerm(raft.Raft):
    def is_of_this_term(self, index):
        return True


class ForgetsVote(raft.Raft):
    def load(self):
        super().load()
        self.voted_for = None


class AcknowledgesEarly(raft.Raft):
    def last_index_on_majority(self):
        return len(self.log) - 1


class VotesForAnyLog(raft.Raft):
    def is_up_to_date(self, last_term, last_index):
        return True


class ForgetsLog(raft.Raft):
    def load(self):
        super().load()
        del self.log[1:]


class IgnoresEntryTerms(raft.Raft):
    def has_entry(self, index, term):
        return index < len(self.log)


class CutsLog(raft.Raft):
    def on_append_entries(self, sender, previous_index, previous_term, entries, committed):
        super().on_append_entries(sender, previous_index, previous_term, entries, committed)
        end = previous_index + len(entries) + 1
        if self.has_entry(previous_index, previous_term) and end < len(self.log):
            del self.log[end:]
            self.save()


BUGS = {
    "none": raft.Raft,
    "commits-old-term": CommitsOldTerm,
    "forgets-vote": ForgetsVote,
    "acknowledges-early": AcknowledgesEarly,
    "votes-for-any-log": VotesForAnyLog,
    "forgets-log": ForgetsLog,
    "ignores-entry-terms": IgnoresEntryTerms,
    "cuts-log": CutsLog,
}


class AppendsNoOp(raft.Raft):
    """No bug: a new leader begins with an empty entry, as in most implementations."""

    def replicate(self):
        if self.log[-1].term != self.term:
            self.log.append(raft.Entry(self.term, "", 0, ""))
            self.save(len(self.log) - 1)
        super().replicate()


def build_raft(words):
    variant = BUGS[words[0]]
    for name, value in vars(variant).items():
        assert not callable(value) or hasattr(raft.Raft, name), f"the example has no method {name} any more"
    return type("Variant", (AppendsNoOp, variant), {})() if "no-op" in words else variant()


if __name__ == "__main__":
    asyncio.run(raft.serve(build_raft(sys.argv[1:])))
