"""The check before the scenarios: whether a node keeps the contract of docs/reference/node-contract.md, in which protocol, and
how fast.
"""

import contextlib
import threading
import time
from dataclasses import dataclass, replace
from pathlib import Path

from node_runtime.client.history import History, now_mono
from node_runtime.protocol.block_parser import BODY_START
from node_runtime.protocol.blocks import SEPARATOR, native_body
from node_runtime.protocol.client_lines import append_requests, hello_request
from node_runtime.protocol.text_lines import COMMITTED, SLEEP, split_reply, text_request
from votesync_cli.grading.grade import contract_rules as rules
from votesync_cli.grading.grade.connection import TICK, NodeConnection, split_line
from votesync_cli.grading.grade.contract_rules import Breach, Exchange
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.run_store import RunStore
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.stall import Stall
from votesync_cli.grading.grade.trial import TrialMessage, WrongLastSeq
from votesync_cli.grading.grade.trial_cluster import TrialCluster
from votesync_cli.grading.grade.waiting import Deadline, Waiter, await_clients
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.jsonlines import parse_json_object

STEP = 0.3  # seconds to wait for one node before looking at the others
ERROR_GRACE = 1.0  # seconds to keep waiting after a node has exited or sent half an answer
MAX_TURN = 3.0  # seconds to wait for one message to be written before the next node gets one
FIRST_TIME = 368186  # the timestamp of the first message
LARGE_FOLDER_NOTE = "This directory is too large to be copied for each node, so all runs have shared some of its files."


@dataclass(frozen=True, slots=True)
class ContractResult:
    """The result of the check: `setup` with the node's protocol and timing, and its breaches of the contract.

    If no scenario can be played, `run` is the directory of the recorded check, and `messages` how many it had sent.
    `has_started` is whether every node came to accept clients, and `peer_messages` how many messages they sent each other.
    """

    setup: GradeSetup
    breaches: tuple[Breach, ...] = ()
    notes: tuple[str, ...] = ()
    run: Path | None = None
    messages: int = 0
    has_started: bool = True
    peer_messages: int = 0

    @property
    def can_play(self) -> bool:
        """Whether scenarios can be played: no breach has already broken a promise."""
        return not any(breach.promise for breach in self.breaches)

    def is_unsettled(self) -> bool:
        """Return whether the check may have failed only because an election took too long."""
        return any(breach.failure_report.is_unsettled for breach in self.breaches)


class _Unplayable(Exception):
    """Ends the check at a breach after which nothing else can be tried."""

    def __init__(self, breach: Breach) -> None:
        super().__init__(breach.failure_report.what)
        self.breach = breach


def check_contract(setup: GradeSetup, runs: RunStore) -> ContractResult:
    """Start a cluster, send one message to each node, and check the answers and the file. Raises: VotesyncError."""
    with contextlib.closing(_Probe(setup)) as probe:
        try:
            probe.connect()
            greetings = probe.send_greetings()
            probe.wait_briefly(greetings[0])
            speaks_json = (greetings[0].reply or greetings[0].fragment).startswith(b"{")
            if not speaks_json and (checked := _check_text(setup, runs)):
                return checked
            probe.require_answers(greetings)
            return probe.check_writing()
        except _Unplayable as unplayable:
            return probe.record(unplayable.breach, runs)


def _check_text(setup: GradeSetup, runs: RunStore) -> ContractResult | None:
    """Check the contract in the text protocol, on a cluster that has seen no JSON. Return None if the nodes do not speak it."""
    print_progress("No answer in JSON so far. Trying the text protocol on a second cluster …")
    with contextlib.closing(_Probe(replace(setup, protocol="text"))) as probe:
        try:
            probe.connect()
            first = probe.send_messages()[0]
            probe.wait_briefly(first)
        except _Unplayable:
            log_suppressed_error()
            return None  # the first cluster has the same problem, and reports it
        if first.reply not in (COMMITTED, SLEEP):
            return None
        try:
            return probe.check_writing()
        except _Unplayable as unplayable:
            return probe.record(unplayable.breach, runs)


class _Probe:
    """Talks to a new cluster, over one connection per node, since many text-protocol nodes accept no second one."""

    def __init__(self, setup: GradeSetup) -> None:
        trial_cluster = TrialCluster(setup)
        self.setup = setup
        self._trial_cluster = trial_cluster
        self._started = time.monotonic()
        self._origin = now_mono()  # from which a counterexample counts its seconds
        self._never_set = threading.Event()
        self._waiter = Waiter(trial_cluster.lag, self._never_set)
        self._reader = FileWatcher(trial_cluster.output)
        split = split_reply if setup.protocol == "text" else split_line
        # Each node has a client, which has its number. After a redirect, the client is connected to another node.
        self._connections = {node: NodeConnection(address, split) for node, address in trial_cluster.addresses.items()}
        self._node_of_client = {node: node for node in trial_cluster.addresses}
        self._messages = {node: TrialMessage(f"c{node}", 1, FIRST_TIME + node, "1") for node in trial_cluster.addresses}
        self._has_started = False
        self._appends: list[Exchange] = []
        self._wrong_last_seqs: list[WrongLastSeq] = []

    def close(self) -> None:
        """Close the connections, and remove the cluster."""
        for connection in self._connections.values():
            connection.close()
        self._trial_cluster.cluster.close(keep=False)

    def record(self, breach: Breach, runs: RunStore) -> ContractResult:
        """End the check at this breach, and record its run with the nodes' output."""
        for append in self._appends:
            self._write_history(append)
        self._trial_cluster.output.touch()
        if breach.client is not None and self._appends:
            message = self._messages[breach.client]
            failure_report = replace(breach.failure_report, moment=message.began, subject=f"{message.session}:{message.seq}")
            breach = replace(breach, failure_report=failure_report)
        run = runs.record(self._trial_cluster.cluster, None, {breach.promise: breach.failure_report})
        return ContractResult(self.setup, (breach,), run=run, messages=len(self._appends), has_started=self._has_started)

    def _write_history(self, append: Exchange) -> None:
        message = self._messages[append.client]
        history = History(self._trial_cluster.cluster.history / f"client_{append.client}.jsonl", message.session)
        history.begin(1, 1, exclusive=True)
        history.invoke(message.seq, message.time, message.text, append.node, message.began)
        if self._is_as_expected(append):
            history.ok(message.seq, None, None, message.began + round(append.seconds * 1e6))
        else:
            history.unknown(message.seq, now_mono())
        history.close()

    def connect(self) -> None:
        """Wait until every node accepts a client."""
        breach = await_clients(self._trial_cluster, self.setup, self._try_to_connect, self._never_set)
        if breach is not None:
            raise _Unplayable(breach)
        self._has_started = True
        self._origin = now_mono()

    def _try_to_connect(self, node: int) -> bool:
        connection = self._connections[node]
        try:
            connection.connect()
        except OSError:
            log_suppressed_error()
            return False
        if not self._trial_cluster.cluster.is_local:
            connection.close_if_ended(STEP)  # Docker accepts connections on a published port before the node does
        return connection.is_open

    # --- requests ---

    def send_greetings(self) -> list[Exchange]:
        """Send `hello` to every node."""
        greetings = []
        for node, message in self._messages.items():
            expected = {"ok": True, "session": message.session, "last_seq": 0}
            greetings.append(self._send(Exchange(node, "`hello`", hello_request(message.session), expected)))
        return greetings

    def send_messages(self) -> list[Exchange]:
        """Send a message to one node after the other, since what happens if they compete is a matter for the scenarios.

        Some algorithms write only when every node has a message, so if one is late, the others follow at once.
        """
        if not self._appends:
            patience = min(MAX_TURN, self.setup.timeout / 3)
            for node, message in self._messages.items():
                message.sent.append((now_mono(), node))
                self._appends.append(self._send(self._request_for(node, message)))
                if not self._waiter.wait_until(lambda: self._is_settled(self._appends[-1]), patience):
                    patience = 0.0
                self._reader.check_prefix()
        return self._appends

    def _is_settled(self, append: Exchange) -> bool:
        """Read for a moment. Return whether the message is acknowledged and written, or the answer is a different one."""
        if not self._read(append, STEP):
            return bool(append.fragment)
        return not self._is_as_expected(append) or not self._reader.missing([self._messages[append.client]])

    def _request_for(self, node: int, message: TrialMessage) -> Exchange:
        if self.setup.protocol == "text":
            body = native_body(message.session, message.time, message.text)
            return Exchange(node, "a message", text_request(node, message.time, body), COMMITTED)
        (request,) = append_requests(message.session, message.seq, [(message.time, message.text)])
        return Exchange(node, "`append`", request, {"ok": True, "session": message.session, "seq": message.seq})

    def _send(self, exchange: Exchange) -> Exchange:
        exchange.node = self._node_of_client[exchange.client]
        try:
            self._connections[exchange.client].send(exchange.request)
        except OSError:
            log_suppressed_error()
            exchange.is_closed = True
        return exchange

    def _read(self, exchange: Exchange, seconds: float) -> bool:
        """Wait up to `seconds` for the answer. Return whether the exchange is over."""
        if exchange.reply is not None or exchange.is_closed:
            return True
        connection = self._connections[exchange.client]
        began = time.monotonic()
        try:
            exchange.reply = connection.read_reply(began + seconds, self._never_set)
        except OSError:
            log_suppressed_error()
            exchange.is_closed = True
        exchange.fragment = connection.unread
        exchange.seconds += time.monotonic() - began
        return exchange.reply is not None or exchange.is_closed

    def wait_briefly(self, exchange: Exchange) -> None:
        """Wait for the first bytes of an answer, about as long as a node that speaks this protocol would need."""
        self._waiter.wait_until(lambda: self._read(exchange, STEP) or bool(exchange.fragment), self.setup.timeout / 5)

    def require_answers(self, exchanges: list[Exchange]) -> None:
        """Wait for the expected answer to each request."""
        for exchange in exchanges:
            began = time.monotonic()
            self._await_answer(exchange)
            if not self._is_as_expected(exchange):
                time.sleep(STEP)  # the traceback may follow the end of the connection
                outputs = self._trial_cluster.outputs()
                stall = self._observe_stall(exchange, exchanges, time.monotonic() - began)
                raise _Unplayable(rules.judge_exchange(self._examine_silence(exchange), outputs, stall))

    def _observe_stall(self, exchange: Exchange, exchanges: list[Exchange], seconds: float) -> Stall | None:
        """Return what was seen while a client waited in vain; None if it got a wrong answer, or lost its connection."""
        if not exchange.is_waiting:
            return None
        for other in exchanges:
            self._read(other, TICK)
        nodes = {other.node for other in exchanges if other.is_waiting}
        return Stall(nodes, self._origin, now_mono(), seconds, self._trial_cluster.read_peer_log())

    def _examine_silence(self, exchange: Exchange) -> Exchange:
        """Return the exchange with the evidence of why it got no answer. This ends its connection."""
        if exchange.reply is not None or exchange.fragment or exchange.is_closed:
            return exchange
        traffic = self._trial_cluster.read_traffic()
        self._connections[exchange.client].finish_sending()
        afterwards = replace(exchange)
        self._read(afterwards, ERROR_GRACE)
        if afterwards.reply or afterwards.fragment:
            return replace(exchange, is_unflushed=True)
        if exchange in self._appends and not self._reader.missing([self._messages[exchange.client]]):
            return replace(exchange, cause="The message is in the file, so only the answer is missing.")
        assert traffic is not None  # only custom nodes are checked
        difference = traffic.name_address_difference(is_local=self._trial_cluster.cluster.is_local)
        return replace(exchange, cause=difference or traffic.explain_waiting(), may_be_slow=not difference)

    def _await_answer(self, exchange: Exchange) -> None:
        # Twice the timeout, since a node may listen long before it is ready.
        deadline = Deadline(2 * self.setup.timeout, self._trial_cluster.lag)
        has_announced = False
        while not deadline.has_passed():
            if self._read(exchange, STEP):
                if not rules.asks_for_retry(exchange.reply) or deadline.has_passed(after=STEP):
                    return
                time.sleep(STEP / 3)
                if self.setup.protocol == "text" or self._move_to_next_node(exchange):
                    exchange.reply = None
                    self._send(exchange)
            elif exchange.fragment or self._trial_cluster.exit_codes():
                deadline.shorten(ERROR_GRACE)
            elif exchange.seconds > 3 and not has_announced:
                has_announced = True
                print_progress(f"Waiting for node {exchange.node} to answer {exchange.name} …")

    def _move_to_next_node(self, exchange: Exchange) -> bool:
        """Connect the client of a request to the next node, which may be the leader. Return whether it can be sent there."""
        client = exchange.client
        self._reconnect(client, (self._node_of_client[client] + 1) % self.setup.nodes)
        if exchange not in self._appends:
            return True
        greeting = self._send(Exchange(client, "`hello`", hello_request(self._messages[client].session), {}))
        self._waiter.wait_until(lambda: self._read(greeting, STEP), self.setup.timeout)
        return greeting.reply is not None and rules.last_seq_of(greeting.reply) is not None

    def _reconnect(self, client: int, node: int) -> None:
        if self._node_of_client[client] != node:
            self._connections[client].close()
            self._connections[client] = NodeConnection(self._trial_cluster.addresses[node])
            self._node_of_client[client] = node

    def _is_as_expected(self, exchange: Exchange) -> bool:
        if exchange.reply is None or isinstance(exchange.expected, bytes):
            return exchange.reply == exchange.expected
        if "last_seq" not in exchange.expected:
            return rules.is_acknowledgement(parse_json_object(exchange.reply), exchange.expected["session"], 1)
        last_seq = rules.last_seq_of(exchange.reply)
        if last_seq not in (None, exchange.expected["last_seq"]):
            wrong = WrongLastSeq(exchange.node, exchange.expected["session"], exchange.reply, exchange.expected["last_seq"])
            self._wrong_last_seqs.append(wrong)
        return last_seq is not None

    # --- the file ---

    def check_writing(self) -> ContractResult:
        """Have each node write a message, and check the file and `last_seq` afterwards."""
        appends = self.send_messages()
        self.require_answers(appends)
        self._require_blocks()
        startup = time.monotonic() - self._started
        self._waiter.wait_until(lambda: self._reader.read().endswith(SEPARATOR), self.setup.timeout / 5)
        breaches = [rules.judge_framing(self._reader.read())]
        notes = [] if self._trial_cluster.cluster.has_whole_copies else [LARGE_FOLDER_NOTE]
        if self.setup.protocol == "json":
            self._check_last_seq()
            breaches += [rules.judge_last_seq(wrong) for wrong in self._wrong_last_seqs[:1]]
            notes += self._check_unknown_request()
        answer_time = min(append.seconds for append in appends)
        node_memory = self._trial_cluster.measure_node_memory()
        measured = replace(self.setup, startup=startup, answer_time=answer_time, node_memory=node_memory)
        peer_messages = self._trial_cluster.peer_messages() or 0
        return ContractResult(measured, tuple(filter(None, breaches)), tuple(notes), peer_messages=peer_messages)

    def _require_blocks(self) -> None:
        messages = list(self._messages.values())
        began = time.monotonic()
        deadline = Deadline(2 * self.setup.timeout, self._trial_cluster.lag)
        while missing := self._reader.missing(messages):
            file = self._reader.read()
            is_malformed = bool(file) and len(missing) == len(messages)
            # A JSON node has said that the message is in the file. In the text protocol, `committed` often comes earlier.
            if self.setup.protocol == "json" or is_malformed or self._trial_cluster.exit_codes():
                deadline.shorten(self.setup.timeout / 3 + self.setup.nodes * ERROR_GRACE)
            if deadline.has_passed():
                append = self._appends[messages.index(missing[0])]
                outputs = self._trial_cluster.outputs()
                stall = self._observe_unwritten(missing, file, time.monotonic() - began)
                breach = rules.judge_missing_block(missing[0], append.node, file, outputs, stall)
                raise _Unplayable(replace(breach, client=append.client))
            time.sleep(STEP / 3)

    def _observe_unwritten(self, missing: list[TrialMessage], file: bytes, seconds: float) -> Stall | None:
        """Return what was seen while acknowledged messages were not written; None if the file is malformed or overwritten."""
        self._reader.check_prefix()
        written = len(self._messages) - len(missing)
        if self._reader.violations or file.count(BODY_START) != written or (file and not written):
            return None
        nodes = {append.node for append in self._appends if self._messages[append.client] in missing}
        return Stall(nodes, self._origin, now_mono(), seconds, self._trial_cluster.read_peer_log(), has_answers=True)

    def _check_last_seq(self) -> None:
        """Ask every node about the session that wrote through node 0."""
        session = self._messages[0].session
        expected = {"ok": True, "session": session, "last_seq": 1}
        for node in self._messages:
            self._reconnect(node, node)
        self.require_answers(
            [self._send(Exchange(node, "`hello`", hello_request(session), expected)) for node in self._messages]
        )

    def _check_unknown_request(self) -> list[str]:
        exchange = self._send(Exchange(0, "`status`", b'{"op":"status"}\n', {"ok": False}))
        self._waiter.wait_until(lambda: self._read(exchange, STEP), self.setup.timeout / 10)
        if exchange.reply is not None:
            return []
        return ['The node did not answer {"op":"status"}, which `up` sends. Answer unknown requests with {"ok":false}.']
