"""Injects the faults of one run, and remembers when each began and ended."""

from dataclasses import replace

from node_runtime.client.history import now_mono
from votesync_cli.grading.grade.traffic import EFFECTS, Traffic
from votesync_cli.grading.grade.trial import TrialFault
from votesync_cli.grading.grade.trial_cluster import TrialCluster

_LINK_FAULTS = tuple(EFFECTS)
_REPAIRS = ("heal", "start", "unpause")
_FAULTS_ENDED_BY = {
    "heal": _LINK_FAULTS,
    "start": ("kill", "fill-disk"),
    "unpause": ("pause",),
    "kill": ("pause",),
    "partition": ("partition",),
}


class FaultLog:
    """The faults of one run, in the order in which they were injected."""

    def __init__(self, trial_cluster: TrialCluster) -> None:
        self.faults: list[TrialFault] = []
        self._trial_cluster = trial_cluster

    @property
    def victims(self) -> set[int]:
        """The nodes that are dead, paused or cut off now."""
        return {node for fault in self.faults if fault.ended is None for node in fault.victims}

    def explain_no_effect(self, traffic: Traffic | None) -> str:
        """Say why the first fault, which is the one that a scenario is about, had no effect; "" if it had one."""
        if not self.faults:
            return ""
        first = self.faults[0]
        if first.command == "fill-disk" and not first.had_effect:
            return "only the disk of local nodes on Linux can be filled"
        if first.command == "fill-disk" and not self._trial_cluster.has_cut_line:
            return "the full disk cut no line of the file: the nodes may have failed at a larger file first, such as a journal"
        if not first.had_effect:
            return "the node had already exited"
        if first.command in _LINK_FAULTS and traffic is not None and not traffic.was_disturbed_by(first.command):
            return "" if self._trial_cluster.has_cut_network else traffic.explain_no_effect(first.command)
        return ""

    def measure_connect_delay(self) -> float:
        """Return how many seconds after the last partition a node may still be waiting in `connect`.

        TCP doubles the pause between its attempts, so that can take as long as the partition did.
        """
        cuts = [fault for fault in self.faults if fault.command in ("partition", "cut")]
        traffic = self._trial_cluster.read_traffic() if cuts else None  # asking takes time, while the clients are sending
        if traffic is None or not (traffic.totals["blocked"] or self._trial_cluster.has_cut_network):
            return 0.0
        return max(((fault.ended - fault.began) / 1e6 for fault in cuts if fault.ended is not None), default=0.0)

    def add(self, command: str, what: str, began: int | None = None, ended: int | None = None) -> None:
        """Note a fault that was injected in another way than by `inject`. By default, it begins now."""
        self.faults.append(TrialFault(command, what, began or now_mono(), ended))

    def inject(self, words: str, seconds: float | None = None) -> None:
        """Inject or end a fault, given in the syntax of the command line. One on the links may end by itself after `seconds`.

        Raises: VotesyncError.
        """
        began = now_mono()
        command = words.split()[0]
        done = self._trial_cluster.inject(words, seconds)
        for index, fault in enumerate(self.faults):
            is_addressed = not done.victims or command == "partition" or {*fault.victims} <= {*done.victims}
            if fault.ended is None and fault.command in _FAULTS_ENDED_BY.get(command, ()) and is_addressed:
                self.faults[index] = replace(fault, ended=now_mono())
        if command not in _REPAIRS:
            ended = None if seconds is None else now_mono() + round(seconds * 1e6)
            self.faults.append(TrialFault(command, done.text or words, began, ended, bool(done.text), done.victims, now_mono()))
