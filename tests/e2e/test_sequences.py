"""After any sequence of commands, interruptions and changes to a project's directory, three laws hold.

1. Following the printed advice, without --fresh, reaches a running cluster within three commands, or a message that says which
   backup is needed.
2. Every acknowledged message that was left in the project is then in the file, or in a kept file that the output names.
3. `status`, `/health` and `verify` agree with that, and no other project has changed.

`SEQUENCES=50` tries more random sequences. A failure prints all commands with their output.
"""

import os

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from tests.e2e.sequences import LINKABLE, PARTS, SETUPS, Operator, operate
from tests.support.long import mostly_long

COMMANDS = ["up", "up --copies", "up --shared", "up --nodes 4", "start all", "restart 1", "stop all", "down", "down -v"]
COMMANDS += ["recover --yes", "fault hold"]
INTERRUPTED = ["up", "up --nodes 4", "up --copies", "recover --yes", "down -v"]
IN_COPIES = ["up", "up --fresh", "start all", "down -v", "recover --yes"]
BACKUPS = st.integers(0, 2)


class Sequences(RuleBasedStateMachine):
    """The operator writes a message after each command that leaves a healthy cluster."""

    def __init__(self, root, engine, variables):
        super().__init__()
        self.create_operator = lambda setup: Operator(root, engine, setup, **variables)
        self.operator = None

    @initialize(setup=st.sampled_from(list(SETUPS)))
    def begin(self, setup):
        self.operator = self.create_operator(setup)
        self.operator.begin()

    @rule(line=st.sampled_from(COMMANDS))
    def command(self, line):
        self.operator.command(line)
        self.operator.write()

    @rule(line=st.sampled_from(INTERRUPTED), moment=st.integers(1, 25))
    def interrupt(self, line, moment):
        self.operator.interrupt(line, moment)

    @rule(action=st.sampled_from(["reboot", "back_up", "try_custom_node", "remove_from_subdirectory"]))
    def act(self, action):
        getattr(self.operator, action)()

    @rule(rename=st.booleans(), then=st.sampled_from(["start all", "status"]))
    def move(self, rename, then):
        self.operator.move(rename)
        self.command(then)

    @rule(number=BACKUPS)
    def try_backup(self, number):
        self.operator.try_backup(number)

    @rule(part=st.sampled_from([*PARTS, "everything"]), number=BACKUPS)
    def restore(self, part, number):
        self.operator.restore(part, number)

    @rule(part=st.sampled_from(LINKABLE))
    def link(self, part):
        self.operator.link(part)

    @rule(flags=st.sampled_from(["-a", "-al"]), line=st.sampled_from(IN_COPIES))
    def use_shallow_copy(self, flags, line):
        self.operator.use_shallow_copy(flags, line)

    @rule(part=st.sampled_from(list(PARTS)))
    def delete(self, part):
        self.operator.delete(part)

    def teardown(self):
        if self.operator is not None:
            try:
                self.operator.check_laws()
            finally:
                self.operator.end()


def variables_for(engine, request):
    return {"VOTESYNC_BASE_IMAGE": request.getfixturevalue("base_image")} if engine == "docker" else {}


@pytest.mark.long
@pytest.mark.parametrize(("engine_name", "count"), [("local", 6), ("docker", 2)])
def test_random_sequences_keep_the_laws(engine_name, count, tmp_path, request):
    variables = variables_for(engine_name, request)
    limits = settings(
        max_examples=int(os.environ.get("SEQUENCES", count)),
        stateful_step_count=6,
        phases=[Phase.reuse, Phase.generate],  # shrinking would start hundreds of clusters
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(lambda: Sequences(tmp_path, engine_name, variables), settings=limits)


# Sequences that chance would rarely produce: the setup, and the operator's methods with their arguments.
KNOWN = {
    "restored after a trial": ("tls", ("command", "down"), ("try_backup", 0), ("restore", "everything", 0)),
    "started after a move": ("shared", ("move", False), ("command", "start all"), ("write",)),
    "journals found during a recovery": (
        "shared",
        ("back_up",),
        ("delete", "two journals"),
        ("interrupt", "recover --yes", "recovery"),
        ("restore", "two journals", 1),
        ("command", "start all"),
        ("command", "up"),
        ("write",),
    ),
    "state from before the copies": (
        "shared",
        ("command", "down"),
        ("back_up",),
        ("command", "up --copies"),
        ("write",),
        ("command", "down"),
        ("restore", "compose file and state", 1),
    ),
    "only the shared data": ("shared", ("command", "down"), ("delete", "compose file and state")),
    "journals removed beside an older file": ("shared", ("restore", "files", 0), ("command", "down -v")),
    "compacted, with older copies": ("compacted", ("restore", "shared data", 0)),
    "compacted, without a compose file": ("compacted", ("command", "down"), ("delete", "compose file")),
    "held before a reboot": ("shared", ("command", "fault hold"), ("reboot",)),
    "interrupted while growing": ("shared", ("interrupt", "up --nodes 4", "Creating cluster_sync_4")),
    "interrupted while switching": ("shared", ("interrupt", "up --copies", "Rewrote compose.yml (3 nodes)."), ("write",)),
    "copied with a link to the file": ("shared", ("link", "shared_data"), ("use_shallow_copy", "-a", "up")),
    "copied with a link to the state": ("copies", ("link", ".votesync"), ("use_shallow_copy", "-a", "down -v")),
    "copied with hard links": ("shared", ("use_shallow_copy", "-al", "up")),
    "stopped after a copy with hard links": ("shared", ("use_shallow_copy", "-al", "status"), ("command", "stop all")),
    "linked, moved and restored": ("shared", ("link", ".votesync/data"), ("move", False), ("restore", "two journals", 0)),
    "custom node": ("shared", ("try_custom_node",)),
    "removed from a subdirectory": ("shared", ("remove_from_subdirectory",)),
}
ON_DOCKER = ["started after a move", "held before a reboot", "copied with a link to the file", "copied with hard links"]
CASES = [*(("local", name) for name in KNOWN), *(("docker", name) for name in ON_DOCKER)]


@pytest.mark.parametrize(("engine_name", "name"), mostly_long(CASES, keep=2))
def test_known_sequences_keep_the_laws(engine_name, name, tmp_path, request):
    setup, *steps = KNOWN[name]
    with operate(tmp_path, engine_name, setup, **variables_for(engine_name, request)) as operator:
        for method, *arguments in steps:
            getattr(operator, method)(*arguments)
