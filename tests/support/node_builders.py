"""Builds messages, rounds and logs for tests of the node's core."""

from node_runtime.core.log import ORIGIN, Log
from node_runtime.core.rounds import build_round
from node_runtime.protocol.blocks import native_block
from node_runtime.protocol.messages import Policy, Round, RoundMessage


def make_message(session: str = "a", seq: int = 1, time: int = 1, node: int = 0, text: str | None = None) -> RoundMessage:
    """Return a message. By default, its text is its sequence number."""
    return RoundMessage(time, node, session, seq, native_block(node, session, time, str(seq) if text is None else text))


def chain_rounds(*rounds: tuple[int, list[RoundMessage]], after: Round = ORIGIN, policy: Policy = Policy.TURNS) -> list[Round]:
    """Return consecutive rounds, one for each (term, messages)."""
    built: list[Round] = []
    for term, messages in rounds:
        built.append(build_round(after, term, policy, sorted(messages)))
        after = built[-1]
    return built


def make_noops(*terms: int, after: Round = ORIGIN) -> list[Round]:
    """Return consecutive empty rounds with these terms."""
    return chain_rounds(*((term, []) for term in terms), after=after)


def make_log(rounds: list[Round], decided: int = 0) -> Log:
    """Return a log that holds these rounds, and reads old rounds from the same list."""
    log = Log(lambda first, limit: rounds[first - 1 :])
    log.replay_frame(0, rounds, decided)
    return log
