"""The page's modules as one script."""

import re

import pytest

from tests.support.cli import ROOT
from votesync_cli.views.timeline.modules import join_modules

PAGE = ROOT / "templates" / "page"


def list_modules(script):
    return re.findall(r'(?m)^modules\["(.*)"\] = ', script)


def test_a_module_runs_once_and_after_all_that_it_imports():
    sources = {
        "main.js": 'import { a } from "./views/a.js";\nimport {\n  $b,\n  C,\n} from "./b.js";\n',
        "views/a.js": 'import { $b } from "../b.js";\n/** @type {number} */\nexport const a = $b();\n',
        "b.js": "const hidden = 1;\nexport function $b() {}\nexport class C {}\n",
    }
    script = join_modules("main.js", sources.get)
    assert list_modules(script) == ["b.js", "views/a.js", "main.js"]
    assert 'const { $b } = modules["b.js"];\n\nconst a = $b();\nreturn { a };' in script
    assert "return { $b, C };" in script


def test_modules_that_import_each_other_are_refused():
    sources = {"a.js": 'import { b } from "./b.js";', "b.js": 'import { a } from "./a.js";'}
    with pytest.raises(ValueError, match=r"a\.js → b\.js → a\.js"):
        join_modules("a.js", sources.get)


@pytest.mark.parametrize(
    "source",
    [
        "export let a = 1;",
        "export default 1;",
        'import * as b from "./b.js";',
        'import "./b.js";',
        'import { a as b } from "./b.js";',
    ],
)
def test_other_forms_are_refused(source):
    with pytest.raises(ValueError, match="unsupported"):
        join_modules("a.js", {"a.js": source}.get)


def test_the_page_uses_each_of_its_modules():
    script = join_modules("main.js", lambda name: (PAGE / name).read_text("utf-8"))
    assert sorted(list_modules(script)) == sorted(path.relative_to(PAGE).as_posix() for path in PAGE.rglob("*.js"))
