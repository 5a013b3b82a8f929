"""What the page says of a cluster's state: captions, moments, and lessons that fit."""

import pytest

from node_runtime.protocol.sentences import VOTE_REFUSALS
from node_runtime.protocol.votelog import encode
from tests.support.pages import page_data
from tests.support.run_builders import FakeCluster
from votesync_cli.demo.scenarios import SCENARIOS
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.votelog.downtimes import FOREVER, Downtime
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.live.lesson import plan_lesson
from votesync_cli.views.timeline.election_messages import REFUSAL_LABELS
from votesync_cli.views.timeline.history import Frame, ProcessChange, Progress, StateHistory, StateRows, describe_frame

SECOND = 1_000_000
NO_MAJORITY = "there is no majority, so nothing can be decided."


class Script:
    """A cluster whose node 0 leads term 1, and whose logs end with round 3."""

    def __init__(self, size=5):
        self.history = StateHistory(origin=0)
        self.now = 0
        self._voters = list(range(size))
        self._reader = LogReader()
        for node in self._voters:
            self.report(node, 1, 0, 3, [[1, 1]])
        self.now += SECOND

    def log(self, node, event, term=1, **fields):
        self.now += 1000
        line = encode({"ts": self.now / 1e6, "mono": self.now, "node": node, "event": event, "term": term, **fields})
        self.history.add(self._reader.read(line))

    def report(self, node, term, leader, last, terms, decided=3, **timer):
        role = "leader" if leader == node else "follower"
        log = {"last": last, "terms": terms, "decided": decided}
        self.log(node, "state", term, role=role, leader=leader, voters=self._voters, learners=[], **log, **timer)

    def kill(self, *nodes):
        for node in nodes:
            self.now += 1000
            self.history.add(ProcessChange(self.now, node, "down"))

    def split(self, *minority):
        majority = [node for node in self._voters if node not in minority]
        for node in self._voters:
            for sources, targets in ((minority, majority), (majority, minority)):
                self.log(node, "fault", fault="cut", detail={"kind": "cut", "from": sources, "to": targets})

    def heal(self):
        self.now += SECOND
        for node in self._voters * 2:
            self.log(node, "heal", fault="cut")

    @property
    def frame(self):
        return describe_frame(self.history.current_state())

    @property
    def captions(self):
        """After the one of the start."""
        self.rows = self.history.take_new_rows()
        return [moment.text for moment in self.rows.moments[1:]]


@pytest.mark.parametrize(
    ("dead", "caption", "outlook"),
    [
        ([3], "Node 3 is down.", "Four of five nodes are a majority, so the cluster keeps working."),
        ([0], "The leader, node 0, is down.", "Nothing is decided until a leader is elected."),
        ([2, 3, 4], "Nodes 2, 3 and 4 are down.", f"With three of five nodes down {NO_MAJORITY}"),
        ([0, 1, 2, 3, 4], "Nodes 0, 1, 2, 3 and 4 are down.", "The cluster is down."),
    ],
)
def test_deaths_get_one_caption_and_a_true_outlook(dead, caption, outlook):
    script = Script()
    script.kill(*dead)
    assert script.captions == [caption]
    assert script.frame["outlook"] == outlook


def test_a_lost_majority_is_blamed_on_all_nodes_that_are_away_and_stays_in_each_caption():
    script = Script()
    script.kill(4)
    script.history.add(ProcessChange(script.now + SECOND, 3, "paused"))
    script.now += 2 * SECOND
    script.kill(2)
    script.now += SECOND
    script.log(1, "election", pre=True, asked=[0, 2, 3, 4])
    *_, killed, asking = (frame.content for frame in script.history.take_new_rows().frames)
    outlook = f"With three of five nodes down or frozen {NO_MAJORITY}"
    assert killed["caption"] == f"Node 2 is down. {outlook}"
    assert asking["caption"] == f"Node 1 times out, and asks whether it could win (PreVote). {outlook}"
    assert asking["summary"] == "5 nodes, no majority"


def test_a_lost_majority_is_blamed_on_the_links_if_enough_nodes_run():
    script = Script()
    script.kill(4)
    script.split(0, 1)
    assert script.frame["outlook"] == "No node reaches a majority of three running nodes, so nothing can be decided."


def test_a_recorded_page_knows_of_a_kill_after_which_the_node_never_started():
    maker = FakeCluster(3)
    maker.round(0)
    killed_at = maker.now + 1000
    maker.kill(2)
    maker.round(0)
    recording = maker.recording()
    recording.observed = [Downtime(2, killed_at, FOREVER, "kill")]
    _, frame = page_data(maker, recording)["states"]["frames"][-1]
    assert frame["headline"] == "Node 2 is down."


def test_a_long_message_ends_with_an_ellipsis():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds(1, [(0, "a", 1, "x" * 200), (0, "a", 2, "y" * 201)])
    (row,) = page_data(maker)["rounds"]
    assert [message.text for message in row[10]] == ["x" * 200, "y" * 200 + "…"]


def test_simultaneous_failures_are_one_sentence_so_that_the_outlook_fits_beside_it():
    script = Script(3)
    script.log(1, "fault", fault="delay", detail={"kind": "delay", "from": [1], "to": [2], "amount": 300})
    script.kill(0)
    assert script.captions == ["The leader, node 0, is down; a fault begins: delay 300 ms on 1 -> 2."]


def test_a_node_that_others_have_lost_is_not_called_down():
    script = Script(3)
    script.kill(1)
    script.log(0, "peer_down", peer=2)
    assert script.frame["nodes"][2]["process"] == "unknown"
    assert script.frame["outlook"] == "Whether a majority is left is unknown."
    script.log(0, "peer_up", peer=2)
    assert script.frame["hasMajority"] is True


def test_a_split_brain_is_told_from_the_cut_to_the_overwritten_round():
    script = Script()
    script.split(0, 1)
    assert script.frame["outlook"] == "Node 0 still leads, but it cannot get a majority."
    script.log(0, "ballot", round=4, count=1, offset=0, size=9, messages={})
    script.log(1, "vote", first=4, round=4, ok=True)
    script.report(2, 2, 2, 4, [[1, 1], [4, 2]], decided=4)
    assert script.frame["leaders"] == [2, 0]
    assert script.frame["outlook"] == "Node 0 still thinks that it leads term 1, but it cannot decide any rounds."
    script.heal()
    for node in (0, 1):
        script.report(node, 2, 2, 4, [[1, 1], [4, 2]], decided=4)
    split, stuck, healed, overwritten = script.captions
    assert split == "The network is split: partition 0,1 / 2,3,4."
    assert stuck.startswith("Node 0 proposes round 4, but reaches only two of five nodes.")
    assert [arrow.sender for arrow in script.rows.moments[2].arrows] == [0, 1], "the ballot, and the only vote"
    assert healed == "A fault is healed: partition 0,1 / 2,3,4."
    assert overwritten.startswith("The leader overwrites the undecided round 4 of nodes 0 and 1.")
    assert script.rows.frames[-1].content["namedRounds"] == [4]


def test_a_fault_ends_with_the_first_heal_but_remains_at_a_node_that_has_missed_that_command():
    script = Script(3)
    script.split(0)
    script.now += SECOND
    script.log(0, "heal", fault="cut")
    assert (script.frame["faults"], script.frame["links"], script.frame["sides"]) == ([], {}, [])
    for node in (0, 1, 1):
        script.log(node, "heal", fault="cut")
    script.now += 10 * SECOND
    script.report(2, 1, 0, 3, [[1, 1]])
    assert list(script.frame["links"]) == ["0-2"]
    assert script.captions[1:] == ["A fault is healed: partition 0 / 1,2.", "Node 2 still has a fault: partition 0 / 1,2."]


def test_a_node_that_has_missed_a_fault_does_not_apply_it():
    script = Script(3)
    for node in (0, 1):
        script.log(node, "fault", fault="delay", detail={"kind": "delay", "from": [0, 1, 2], "to": [0, 1, 2], "amount": 50})
    assert (2, 0) in script.history.current_state().link_faults
    script.now += 10 * SECOND
    script.report(2, 1, 0, 3, [[1, 1]])
    assert sorted(script.history.current_state().link_faults) == [(0, 1), (0, 2), (1, 0), (1, 2)]
    assert script.captions == ["A fault begins: delay 50 ms on every link."]


def test_nodes_that_reject_messages_one_after_the_other_get_one_caption_for_each_partition():
    script = Script()
    for _ in range(2):
        script.split(0, 1)
        for node in (0, 1, 0):
            script.now += 2 * SECOND
            script.log(node, "no_quorum", waiting=node + 1)
        script.heal()
        script.now += 2 * SECOND
    assert script.captions[1::3] == ["Nodes 0 and 1 have no majority, so the messages that wait there are rejected."] * 2
    assert len(script.rows.moments) == 7


def test_nodes_that_report_the_same_error_get_one_caption():
    script = Script()
    for node, pause in ((0, 0), (1, 0), (2, 2 * SECOND)):
        script.now += pause
        script.log(node, "file_error", error="no space", retry_us=1)
    assert script.captions == ["Nodes 0 and 1 report the same: cannot use the shared file: no space."]


def test_an_election_timer_runs_from_the_last_heartbeat():
    script = Script()
    script.report(1, 1, None, 3, [[1, 1]], silent_us=500_000, timeout_us=600_000)
    assert script.history.take_new_rows().timers == [(1, script.now - 500_000, script.now, 600_000)]


def test_old_rows_are_forgotten_but_not_the_log_of_an_idle_node():
    rows = StateRows(0, [Frame(0, {})], [Progress(0, 1, 7)])
    for t in range(1, 1000):
        rows = rows.extended(StateRows(t, progress=[Progress(t, 0, t)]), limit=100)
    assert len(rows.progress) <= 102
    assert [point.round for point in rows.progress if point.node == 1] == [7]


def test_a_run_of_a_release_has_unknown_logs_and_elections_of_the_size_that_it_had_then():
    maker = FakeCluster(5)
    maker.round(0)
    maker.log_event(0, "members", after=SECOND, round=3, voters=list(range(9)), learners=[])
    data = page_data(maker)
    (election,) = [moment.text for moment in data["states"]["moments"] if moment.kind == "election"]
    assert election.startswith("Node 0 has three of five votes, and leads term 1.")
    assert set(data["states"]["progress"][1::3]) == {-1}, "only the decided round is known"
    assert [len(frame["voters"]) for _, frame in data["states"]["frames"][-2:]] == [5, 9]


@pytest.mark.parametrize(
    ("size", "minority", "share", "dead"),
    [(3, "0", "One of three", "0 1"), (4, "0", "One of four", "0 1 2"), (9, "0,1,2,3", "Four of nine", "0 1 2 3 4")],
)
def test_lessons_fit_the_size_of_the_cluster(size, minority, share, dead):
    state = Script(size).history.current_state()
    plans = {name: plan_lesson(name, state, "output.txt", "ab", has_clients=True) for name in SCENARIOS}
    assert plans["split-brain"][0].commands[0].line == f"votesync fault partition {minority}"
    assert f"{share} is not a majority" in plans["split-brain"][1].outcome
    assert plans["lost-majority"][0].commands[0].line == f"votesync kill {dead}"
    for name in ("dead-leader", "split-brain", "lost-majority"):
        assert not plans[name][0].commands[0].state_check(state), "nothing has happened yet"


def test_lessons_refuse_a_cluster_that_is_too_small_or_not_whole():
    with pytest.raises(CommandFailed, match="at least three nodes"):
        plan_lesson("vote", Script(2).history.current_state(), "output.txt", "ab", has_clients=True)
    with pytest.raises(CommandFailed, match="Figure 8 needs five nodes"):
        plan_lesson("figure-8", Script(3).history.current_state(), "output.txt", "ab", has_clients=True)
    script = Script()
    script.kill(4)
    with pytest.raises(CommandFailed, match="needs all nodes"):
        plan_lesson("vote", script.history.current_state(), "output.txt", "ab", has_clients=True)


def test_captions_tell_of_held_timers_and_of_a_pre_vote_that_does_not_raise_the_term():
    script = Script(3)
    for node in range(3):
        script.log(node, "fault", fault="hold", detail={"kind": "hold", "from": [0, 1, 2]})
    script.now += SECOND
    script.log(1, "election", pre=True, forced=True, asked=[0, 2])
    for node in (0, 2):
        script.log(node, "vote_refused", candidate=1, for_term=2, pre=True, reason="leader", rival=0)
    script.report(1, 1, 0, 3, [[1, 1]])
    script.kill(0)
    assert script.frame["outlook"] == "Nobody leads, and the election timers are held."
    script.now += SECOND
    for node in (1, 2):
        script.log(node, "heal", fault="hold")
    assert script.captions == [
        "The election timers are held.",
        "Nodes 0 and 2 refuse node 1: “node 0 still leads”. A term rises only with two PreVotes, a node's own included.",
        "The leader, node 0, is down.",
        "The election timers are running again.",
    ]


def test_the_caption_of_an_election_names_all_candidates_and_no_pre_candidate():
    script = Script()
    script.kill(0)
    script.now += SECOND
    script.log(1, "election", 2)
    script.log(2, "election", 2)
    script.log(2, "election", 2, pre=True)
    script.log(3, "election", 3)
    assert script.captions[-1].endswith(
        "Node 3 is a candidate, and asks for votes in term 3 (RequestVote). Node 1 is a candidate in another term."
    )
    assert [number for number, node in script.frame["nodes"].items() if node["isPreCandidate"]] == [2]
    assert script.frame["nodes"][2]["role"] == "candidate", "as in earlier releases"


def list_arrows(moment):
    return [(arrow.kind, arrow.sender, arrow.receiver, arrow.fate, arrow.label) for arrow in moment.arrows]


def test_each_request_is_drawn_whether_it_is_refused_lost_or_not_answered():
    script = Script()
    script.kill(0)
    script.split(4)
    script.now += SECOND
    script.log(1, "election", pre=True, asked=[0, 2, 3, 4])
    script.log(2, "vote_refused", candidate=1, for_term=2, pre=True, reason="shorter_log")
    script.log(1, "vote_received", voter=2, for_term=2, pre=True, granted=False)
    assert script.captions[-1].startswith("Node 2 refuses node 1: “your log is shorter”.")
    assert list_arrows(script.rows.moments[-1]) == [
        ("asks", 1, 0, "dropped", ""),
        ("asks", 1, 2, "", ""),
        ("asks", 1, 3, "held", ""),
        ("asks", 1, 4, "dropped", ""),
        ("denies", 2, 1, "", "your log is shorter"),
    ]


def test_a_split_vote_over_slow_links_is_one_moment():
    script = Script()
    script.kill(0)
    script.now += SECOND
    for candidate, voter in ((1, 2), (3, 4)):
        script.log(candidate, "election", 2, asked=[node for node in range(5) if node != candidate])
        script.log(voter, "voted", 2, candidate=candidate)
    script.now += 2 * SECOND
    script.log(4, "vote_refused", 2, candidate=1, for_term=2, reason="voted", rival=3)
    assert script.captions == [
        "The leader, node 0, is down.",
        "The vote in term 2 is split: two for node 1, two for node 3. Node 4 refuses node 1: “already voted for 3”.",
    ]


@pytest.mark.parametrize(
    ("voters", "caption"),
    [
        ([2], "The vote in term 2 is still open: two for node 1, one for node 3."),
        ([2, 4], "A majority has voted for node 1 in term 2: three for node 1, one for node 3."),
    ],
)
def test_a_vote_that_somebody_can_win_is_not_split(voters, caption):
    script = Script()
    script.log(3, "voted", 1, candidate=0)
    script.kill(0)
    script.now += SECOND
    for candidate in (1, 3):
        script.log(candidate, "election", 2, asked=[node for node in range(5) if node != candidate])
    for voter in voters:
        script.log(voter, "voted", 2, candidate=1)
    assert script.captions[-1].startswith(caption)


def test_a_request_that_arrives_in_a_later_moment_is_drawn_in_two_halves():
    script = Script(3)
    script.log(1, "election", 2, asked=[2])
    script.kill(0)
    script.log(2, "voted", 2, candidate=1)
    _, before, _, after = script.history.take_new_rows().moments
    assert list_arrows(before) == [("asks", 1, 2, "held", "")]
    assert list_arrows(after)[0] == ("asks", 1, 2, "released", "")


def test_the_reminder_of_a_node_that_is_still_cut_off_is_not_played():
    script = Script(3)
    script.log(1, "election", pre=True, asked=[0, 2], skipped=97)
    assert script.captions == []


def test_each_reason_that_a_node_gives_has_a_label():
    assert REFUSAL_LABELS.keys() == VOTE_REFUSALS.keys()


def test_each_node_has_the_timeout_that_it_logged():
    script = Script(3)
    script.log(1, "follow", leader=0, timeout_us=450_000)
    script.log(2, "election", pre=True, asked=[0, 1], timeout_us=700_000)
    timers = [(node["timeout"], node["timerStart"]) for node in script.frame["nodes"].values()]
    assert timers == [(None, None), (450_000, None), (700_000, script.now)]


def test_heartbeats_follow_the_faults_in_their_own_direction():
    script = Script()
    for kind, source, target, amount in (("cut", 0, 1, 0), ("cut", 2, 0, 0), ("delay", 0, 3, 100), ("drop", 0, 3, 25)):
        for node in (source, target):
            script.log(node, "fault", fault=kind, detail={"kind": kind, "from": [source], "to": [target], "amount": amount})
    assert script.frame["heartbeats"] == [(0, 1, 0, 1), (0, 2, 0, 0), (0, 3, 100, 0.25), (0, 4, 0, 0)]


@pytest.mark.parametrize("process", ["paused", "down"])
def test_a_leader_that_does_not_run_sends_no_heartbeats(process):
    script = Script()
    script.history.add(ProcessChange(script.now, 0, process))
    assert script.frame["heartbeats"] == []


def test_each_repair_of_the_file_is_listed_once():
    maker = FakeCluster(3)
    maker.round(0)
    maker.log_event(0, "repair", start=0, end=50, changed=50)  # only decided rounds that were not written yet
    maker.log_event(1, "repaired", part="journal", start=1, end=2)
    for kept in (False, True):
        maker.now += SECOND
        if kept:
            maker.log_event(0, "kept", start=0, end=9, file="output.txt.kept")
        for event in ("damage", "repaired"):
            maker.log_event(0, event, part="file", start=0, end=50)
        maker.log_event(0, "repair", start=0, end=50, changed=50)
    first, second = (text for _, text in page_data(maker)["between"]["repairs"])
    assert first.startswith("node 0 repaired")
    assert "output.txt.kept" in second
    assert "repaired" in second
