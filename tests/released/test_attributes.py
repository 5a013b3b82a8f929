"""A public class keeps every attribute without an underscore that it had in a release, whether or not a page has named it."""

import importlib
import json
import os
import subprocess
import sys

import pytest

from tests.released.offered import list_attributes
from tests.released.replay import HERE
from tests.released.versions import code_of
from tests.support.files import find_files

RELEASES = [path.parent.name for path in find_files(HERE, "*/python-names.json")]
# The recorded lists leave some attributes out, so the classes are taken from the code of the release.
PROGRAM = """
import importlib, inspect, json, sys
from offered import list_attributes
found = {}
for name in sys.argv[1:]:
    module, _, attribute = name.partition(":")
    value = getattr(importlib.import_module(module), attribute)
    if inspect.isclass(value):
        found[name] = list_attributes(value)
print(json.dumps([importlib.import_module("node_runtime").__file__, found]))
"""


@pytest.mark.parametrize("release", RELEASES)
def test_every_attribute_of_a_public_class_is_still_there(release):
    lists = [json.loads(path.read_bytes()) for path in (HERE / release).glob("*python-names.json")]
    names = {name for names in lists for name in names if name.partition(":")[2].isidentifier()}
    code = code_of(release)
    environment = os.environ | {"PYTHONPATH": str(HERE)}
    source, released = json.loads(subprocess.check_output([sys.executable, "-c", PROGRAM, *names], cwd=code, env=environment))
    assert source.startswith(str(code))
    assert "append" in released["node_runtime.client.client:Client"]
    gone = set()
    for name, attributes in released.items():
        module, _, class_name = name.partition(":")
        present = list_attributes(getattr(importlib.import_module(module), class_name))
        gone |= {f"{class_name}.{attribute}" for attribute in attributes if attribute not in present}
    assert not gone
