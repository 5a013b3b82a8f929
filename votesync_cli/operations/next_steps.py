"""The words and the commands for each `Step` that a result can name. They keep the options that the user has given."""

from collections.abc import Sequence
from typing import NamedTuple

from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.reading.missing_file import advise_on_missing_output, has_no_messages
from votesync_cli.evidence.reading.stall import is_running_client
from votesync_cli.output.advice import advise_fresh_start, format_command, format_command_line, quote_word
from votesync_cli.verify.decision import Result
from votesync_cli.verify.finding import Step
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.message_count import count_added
from votesync_cli.verify.result.questions import has_run_ended
from votesync_cli.verify.result.run_facts import RunFacts

_STEPS = set(Step) - {Step.COUNT, Step.TEST_MORE}  # each FAIL and each INCONCLUSIVE has one of these
_NEW_FILE = "Only a new file can have that evidence, so check this one without --strict. Or move it aside, and start over:"


class Request(NamedTuple):
    """What the user has asked of a check."""

    expected_messages: int | None = None
    is_strict: bool = False
    run: str = ""  # the value of --run
    can_advise: bool = True  # commands that are suggested would work
    is_read_only: bool = False  # nothing is stored with the run
    is_for_page: bool = False  # what was observed is stored, but not the result
    command: str = ""  # that of `test`, which has seen the whole run, so that it is judged as it stands


def list_steps(
    facts: RunFacts, run_evidence: RunEvidence, request: Request, *, repair: str, cause: str = ""
) -> dict[Step, str]:
    """Return the text of each step after `verify`.

    `repair` says how to get a damaged file back, and `cause` why the file is empty, if these are known.
    """
    if facts.is_only_text or not request.can_advise:
        advice = f"To check the whole run, run {format_command('verify')} in the directory of its project."
        return dict.fromkeys(_STEPS, advice) | {Step.REPAIR: repair or advice}
    project = run_evidence.project
    if project is None and run_evidence.run and run_evidence.run.is_of_test:
        return dict.fromkeys(_STEPS, _advise_on_next_test(facts))
    check = _format_check(facts, facts.expected_messages)
    again = format_next_step("\nThen check again:", check) if facts.is_strict or facts.expected_messages else ""
    start = _advise_on_new_run(run_evidence)
    fix = f"Fix that first. {start}"
    steps = dict.fromkeys(_STEPS, start + again) | {Step.FIX: fix, Step.FIND_HANG: fix, Step.REPAIR: repair or fix}
    if not (repair or facts.may_be_custom):  # a new run would continue the file
        steps[Step.REPAIR] = _format_step("To move the file and the journals aside, and start over:", ["down", "up --fresh"])
    steps[Step.COUNT] = advise_on_count(facts, request)
    steps[Step.LOOK] = _format_step("To see why, run:", ["status"]) + again
    if project:
        steps[Step.WRITE] = (cause or _advise_on_empty_file(run_evidence, project)) + again
    if not facts.state.is_past:
        wait = "wait" if facts.state.running_clients and not facts.may_be_custom else "wait --idle 15"
        steps[Step.WAIT] = format_next_step("Wait for the run, and check again:", format_command_line(wait), check)
    elif facts.may_be_stale:
        steps[Step.LOOK] = format_next_step("To check the run as it was recorded, run:", f"{check} --run latest")
    if facts.may_be_custom:
        return steps | _list_test_steps(facts, run_evidence, again)
    if facts.is_strict:  # a new run continues the file, whose old lines would lack the evidence again
        is_writing = facts.state.running_clients and not facts.state.is_past
        steps[Step.SLOW_TEST] = steps[Step.WAIT] if is_writing else _format_step(_NEW_FILE, ["down", "up --fresh"]) + again
    return steps


def _advise_on_next_test(facts: RunFacts) -> str:
    messages = facts.expected_messages or max(state.expected for state in facts.file_states)
    return _format_step("To test again:", [f"test --messages {messages}" if messages else "test"])


def _list_test_steps(facts: RunFacts, run_evidence: RunEvidence, again: str) -> dict[Step, str]:
    """Return the steps that lead to the slow test of the user's nodes. The check is repeated with `again`."""
    slow_test = _list_slow_test(run_evidence, facts.expected_messages)
    title = "Test whether one node writes at a time:" if facts.file.has_own_format else "Test with slow nodes:"
    steps = dict.fromkeys((Step.TEST, Step.SLOW_TEST), _format_step(title, slow_test) + (again if facts.is_strict else ""))
    if run_evidence.project and not any(part.run and part.run.chaos for part in run_evidence.file_history.parts):
        steps[Step.TEST_MORE] = _format_step(f"The run was calm, so a wrong vote can pass by luck. {title}", slow_test)
    return steps


def advise_on_count(facts: RunFacts, request: Request) -> str:
    """Return the command that names the number of messages that there are, if the file has stopped; otherwise ""."""
    count = count_added(facts)
    state = facts.state
    goes_on = (
        not has_run_ended(facts) if facts.chaos else state.running_clients or (state.may_write and not state.finished_clients)
    )
    has_stopped = request.command or state.idle_nodes or state.stalled_seconds or state.is_past or not goes_on
    if count.number <= facts.expected_messages or not (has_stopped and count.has_known_unit):
        return ""
    if judge_run(facts._replace(expected_messages=count.number)).result is not Result.PASS:  # something else is missing too
        return ""
    condition = "If that is all"
    if facts.expected_messages:
        condition = f"If {count.number:,} is the right number"
    elif facts.file.may_have_gaps:  # a gap in the numbers may be a real loss, so the user has to know the count from elsewhere
        condition = f"If your clients have sent exactly {count.number:,}"
    test = f"{request.command.replace(f' --messages {facts.expected_messages}', '')} --messages {count.number}"
    return format_next_step(f"{condition}, run:", test if request.command else _format_check(facts, count.number, request.run))


def _format_check(facts: RunFacts, messages: int, run: str = "") -> str:
    options = {f"--run {quote_word(run)}": run, "--strict": facts.is_strict, f"--messages {messages}": messages}
    return format_command_line(" ".join(["verify", *(option for option, is_given in options.items() if is_given)]))


def _format_step(sentence: str, commands: Sequence[str]) -> str:
    return format_next_step(sentence, *map(format_command_line, commands))


def _list_slow_test(run_evidence: RunEvidence, messages: int) -> list[str]:
    """Return the commands of the slow test. --fresh would empty a file that the nodes may need."""
    test = f"chaos --kinds slow --messages {messages}" if messages else "chaos --kinds slow"
    return ["down", test] if run_evidence.has_declared_file else [f"{test} --fresh"]


def _advise_on_new_run(run_evidence: RunEvidence) -> str:
    """Return how to begin a new run. Only the file of a solution in the assignment's format has to begin empty."""
    project = run_evidence.project
    if project and not (project.node_kind.is_built_in or project.declared_file):
        return advise_fresh_start(project.directory)
    is_kept = run_evidence.node_kind.is_built_in or run_evidence.has_declared_file
    return _format_step("To begin a new run:", ["down", "up"] if is_kept else ["up --fresh"])


def _advise_on_empty_file(run_evidence: RunEvidence, project: ComposeProject) -> str:
    """Return what to do if the nodes have written nothing. Starting over would only give the same result."""
    if run_evidence.is_growing and any(map(is_running_client, run_evidence.services)) and has_no_messages(project):
        return f"{format_command('wait')} waits for the clients, and shows where a run stops."
    return advise_on_missing_output(project, is_running=run_evidence.is_growing)
