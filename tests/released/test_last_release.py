"""A program that follows the user docs of the last release keeps working, or the changelog tells its author what to do."""

import importlib
import inspect
import json
import re
import subprocess
from enum import EnumType
from fnmatch import fnmatchcase

import pytest
from typer.exceptions import TyperException

from tests.released import record
from tests.released.offered import list_attributes, list_options, offered
from tests.released.replay import HERE, parse
from tests.released.versions import COMMITS, LAST_RELEASE, ROOT
from votesync_cli import Cluster


def match_fields(names):
    """Return patterns for JSON fields with these names, and for what they contain."""
    return [f"votesync *: *.{name}{rest}" for name in names.split() for rest in ("", "[.[]*")]


# The intended differences: how the step in the changelog begins, and patterns for what the tests below find.
DIFFERENCES = {}
VARYING = {".counters", ".votes.states", ".order.clients"}  # their keys are what has happened so far, or names of sessions
VARYING |= {f"{row}.{field}" for row in ("", ".verdict[]") for field in ("messages_by_client", "facts.file.by_client")}


def read_recorded(name):
    return json.loads((HERE / COMMITS[LAST_RELEASE] / name).read_text("utf-8"))


def list_unintended(differences):
    patterns = [pattern for patterns in DIFFERENCES.values() for pattern in patterns]
    return [difference for difference in differences if not any(fnmatchcase(difference, pattern) for pattern in patterns)]


@pytest.fixture(scope="module")
def documented():
    """The words that the user docs of the last release show as code."""
    pages = "README.md", "docs/concepts.md", "docs/guides", "docs/reference"
    command = ["git", "grep", "-h", "", COMMITS[LAST_RELEASE], "--", *pages]
    shown = subprocess.run(command, cwd=ROOT, capture_output=True, encoding="utf-8", check=False)
    if shown.returncode:
        pytest.skip(f"this copy of the project has no history back to {LAST_RELEASE}")
    code = re.findall(r"```.*?```|`[^`\n]+`", shown.stdout, re.DOTALL)
    return set(re.findall(r"\w+", " ".join(code)))


@pytest.mark.smoke
def test_each_intended_difference_has_its_step_in_the_changelog():
    sections = (ROOT / "CHANGELOG.md").read_text("utf-8").partition(f"\n## {LAST_RELEASE} ")[0]
    steps = " ".join(sections.partition("### Upgrade steps")[2].split())
    assert [step for step in DIFFERENCES if f"- {step}" not in steps] == []


@pytest.mark.smoke
def test_every_command_line_is_accepted():
    refused = []
    for case in read_recorded("cli-cases.json"):
        try:
            parse(case["args"])
        except (TyperException, KeyError) as error:
            refused.append(f"votesync {' '.join(case['args'])}: {error}")
    assert list_unintended(refused) == []


@pytest.mark.smoke
def test_every_option_is_there():
    def list_flags(options):
        return {f"votesync {command} {flag}" for command, each in options.items() for flag in " ".join(each).split()}

    assert list_unintended(list_flags(read_recorded("cli-options.json")) - list_flags(list_options())) == []


def list_calls(parameters):
    """Yield the ways to call what had these parameters: with all by place or all by name, and with the required ones only."""
    names = [word for word in parameters if not word.startswith("*")]
    by_place = next((place for place, word in enumerate(parameters) if word.startswith("*")), len(names))
    more = {"anything": None} if any(word.startswith("**") for word in parameters) else {}
    if any(word.startswith("*") and word[1:2].isalpha() for word in parameters):
        yield [*names[:by_place], "one", "more"], {}
    for given in names, [word for word in names if not word.endswith("=")]:
        words = [word.removesuffix("=") for word in given]
        places = len({*given} & {*names[:by_place]})
        yield [], dict.fromkeys(words) | more
        yield words[:places], dict.fromkeys(words[places:])


def find_problem(name, parameters):
    """Return why a program cannot use this name any more, or None if it can."""
    module, _, path = name.partition(":")
    attribute, _, member = path.partition(".")
    try:
        value = getattr(importlib.import_module(module), attribute)
        if member and member not in list_attributes(value):
            return "it is gone"
        if isinstance(value, EnumType) and not member:
            return None  # the parameters of an enum are Python's, and differ between its versions
        for arguments, keywords in list_calls(parameters) if parameters else ():
            bound = inspect.signature(getattr(value, member) if member else value).bind(*arguments, **keywords)
            if any(isinstance(word, str) and word != place for place, word in bound.arguments.items()):
                return "its parameters have another order"
    except (ImportError, AttributeError, TypeError) as error:
        return str(error)
    return None


def test_a_lost_name_and_a_changed_parameter_are_noticed():
    assert find_problem("votesync:Log.close", ["self"]) is None
    assert find_problem("votesync:Log.shut", ["self"]) == "it is gone"
    assert "colour" in find_problem("votesync:Log.close", ["self", "colour="])


@pytest.mark.smoke
def test_every_documented_python_name_is_there_with_its_parameters(documented):
    names = read_recorded("python-names.json")
    Cluster(**dict.fromkeys(option.removesuffix("=") for option in names.pop("options")))
    shown = [name for name in names if documented.issuperset(name.partition(":")[2].split("."))]
    assert "votesync:Log.append" in shown
    broken = [f"{name}: {problem}" for name in shown if (problem := find_problem(name, names[name]))]
    assert list_unintended(broken) == []


@pytest.mark.smoke
def test_the_next_release_records_every_name_of_the_manual():
    page = (ROOT / "docs/reference/python-api.md").read_text("utf-8")
    rows = re.findall(r"^\| `([\w.]+)` \| (.*) \|$", page.partition("<!--")[0], re.MULTILINE)
    listed = {f"{module}:{name}" for module, names in rows for name in re.findall(r"`(\w+)`", names)}
    assert "votesync:open" in listed
    assert listed - offered().keys() == set()


def find_lost_fields(then, today):
    """Return the fields that are gone or have another type, where today's output has the object that held them."""
    lost = []
    for path, types in then.items():
        parent = path.rpartition(".")[0]
        holder = today.get(parent) or today.get(f"{parent}.") or ()
        if path in today:
            if not {*types} & {*today[path]} and ["NoneType"] not in (types, today[path]):
                lost.append(path)
        elif "dict" in holder and not path.endswith(("[]", "<n>")) and parent not in VARYING:
            lost.append(path)
    return lost


def test_a_renamed_field_and_a_changed_type_are_noticed():
    then = {".": ["dict"], ".id": ["num"], ".leader": ["num"], ".nodes": ["list"], ".nodes[]": ["dict"], ".nodes[].id": ["num"]}
    today = {".": ["dict"], ".id": ["str"], ".head": ["num"], ".nodes": ["list"]}
    assert find_lost_fields(then, today) == [".id", ".leader"]


@pytest.mark.long
@pytest.mark.parametrize("play", record.PLAYS, ids=lambda play: play.__name__.removeprefix("play_"))
def test_the_same_commands_give_the_same_exit_codes_and_documented_fields(play, documented, tmp_path):
    version = record.Version(ROOT, tmp_path)
    try:
        play(version)  # checks the exit codes
    finally:
        version.remove_clusters()

    def index_fields(cases):
        return {(case["in"], *case["args"]): case["fields"] for case in cases if "fields" in case and case["exit"] == 0}

    then = index_fields(read_recorded("cli-cases.json"))
    today = index_fields(version.cases)
    comparable = then.keys() & today.keys()
    assert comparable
    lost = {(case[1], path) for case in comparable for path in find_lost_fields(then[case], today[case])}
    shown = [f"votesync {command}: {path}" for command, path in lost if documented.issuperset(re.findall(r"\w\w+", path))]
    assert not (unintended := list_unintended(shown)), "\n".join(unintended)
