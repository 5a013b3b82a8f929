"""Programs that were written for a released version find every name that it offered, and can call it as they did."""

import importlib
import inspect
import json
import re
from enum import EnumType

import pytest

from tests.released.offered import members, offered
from tests.released.replay import HERE
from tests.support.files import find_files
from votesync_cli import Cluster

pytestmark = pytest.mark.smoke

LISTS = find_files(HERE, "*/*python-names.json")  # 1274c96 has none: it offered nothing to programs in Python


@pytest.fixture(params=LISTS, ids=lambda path: f"{path.parent.name}/{path.stem}")
def names(request):
    return json.loads(request.param.read_text(encoding="utf-8"))


def calls(parameters):
    """The ways to call what had these parameters: with all by place or all by name, and with the required ones only."""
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


def problem(name, parameters):
    """Why a program cannot use this any more; empty if it can."""
    module, _, path = name.partition(":")
    attribute, _, member = path.partition(".")
    try:
        value = getattr(importlib.import_module(module), attribute)
        if member and member not in members(value):
            return "it is gone"
        if isinstance(value, EnumType) and not member:
            return ""  # the parameters of an enum are Python's, and differ between its versions
        for arguments, keywords in calls(parameters) if parameters else ():
            bound = inspect.signature(getattr(value, member) if member else value).bind(*arguments, **keywords)
            if any(isinstance(word, str) and word != place for place, word in bound.arguments.items()):
                return "its parameters have another order"
    except (ImportError, AttributeError, TypeError) as error:
        return str(error)
    return ""


def test_every_name_is_there_with_its_parameters(names):
    broken = [f"{name}: {why}" for name in names if name != "options" and (why := problem(name, names[name]))]
    assert not broken, "programs for this release could use these:\n" + "\n".join(broken)


def test_a_cluster_takes_every_option():
    lists = (json.loads(path.read_text(encoding="utf-8")) for path in LISTS)
    options = {word.removesuffix("=") for names in lists for word in names.get("options", ())}
    assert "nodes" in options
    Cluster(**dict.fromkeys(options))


def test_the_next_release_records_every_name_of_the_manual():
    """With it come the methods of each class, so that none of them can be renamed later."""
    page = (HERE.parent.parent / "docs/reference/python-api.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `([\w.]+)` \| (.*) \|$", page.partition("<!--")[0], re.MULTILINE)
    documented = {f"{module}:{name}" for module, names in rows for name in re.findall(r"`(\w+)`", names)}
    assert len(documented) > 30
    assert documented - offered().keys() == set()
