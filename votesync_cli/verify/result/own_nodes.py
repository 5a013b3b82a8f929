"""Finds the answers to the five questions about a run of votesync's own nodes, whose rules have evidence. Does no I/O.

Such a cluster is a service: it has no end, and it goes on while a minority of its nodes is down.
"""

from votesync_cli.result import plural
from votesync_cli.verify.finding import Code, Finding, Findings, Question, on_messages, on_run
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.result.message_count import check_count
from votesync_cli.verify.result.run_facts import FileFacts, RunFacts

# The rules that would show a lost or a repeated message, the strongest first, and what each compares the file with.
_WITNESSES = {"no-loss": "the clients' histories", "agreement": "the nodes' journals", "session-order": "their numbers"}
_RULE_OF_QUESTION = {Question.WRITERS: "one-writer", Question.ORDER: "order", Question.FORMAT: "framing"}


def check_own_nodes(facts: RunFacts) -> Findings:
    """Yield the findings on all questions, except for broken rules and failed services, which any nodes can have."""
    file = facts.file
    chaos = facts.chaos
    if facts.state.write_obstacle:
        yield on_run(Code.CANNOT_WRITE, facts.state.write_obstacle)
    if chaos and chaos.tested:
        yield on_run(Code.PASSED, f"the nodes recovered from {plural(chaos.tested, chaos.noun)} under load")
    else:
        yield on_run(Code.PASSED, "no node has crashed by itself")
    yield from check_count(facts, has_ended=not (facts.state.running_clients or facts.state.write_obstacle or chaos))
    yield _check_messages(file)
    for rule in file.failed_rules:
        if rule not in file.broken_rules:  # these nodes have one format, and end each round
            yield Finding(Question.FORMAT if rule == "framing" else Question.MESSAGES, Code.BROKEN_RULE, RULES[rule].failure)
    for question, rule in _RULE_OF_QUESTION.items():
        if question is Question.WRITERS and chaos and chaos.delays_writes:
            continue  # the test has its own finding
        if rule in file.passed_rules:
            yield Finding(question, Code.PASSED, RULES[rule].checks + (facts.name_limit() if rule == "framing" else ""))
        elif rule in file.unchecked_rules:
            yield Finding(question, Code.NO_EVIDENCE, f"the evidence does not cover the whole file for {rule}")


def _check_messages(file: FileFacts) -> Finding:
    """Return the evidence by which a lost or a repeated message would have shown."""
    if not file.messages:
        return on_messages(Code.EMPTY_FILE, "the file is empty, so there is nothing to check")
    text = f"each message is in the file once ({file.messages:,} in all)"
    if rule := next((rule for rule in _WITNESSES if rule in file.passed_rules), None):
        return on_messages(Code.PASSED, f"{text}, as {_WITNESSES[rule]} show")
    if rule := next((rule for rule in _WITNESSES if rule in file.partly_checked_rules), None):
        return on_messages(Code.PASSED, f"{text}, as {_WITNESSES[rule]} show for {file.partly_checked_rules[rule]}")
    return on_messages(Code.NO_EVIDENCE, f"neither histories nor journals show whether {file.content} are all")
