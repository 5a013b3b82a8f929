"""A project that its user has changed means what it meant to the release that wrote it. The release is the oracle.

These tests start no container: they compare the plan of `up`, and what Compose makes of the files before and after it.
Every key is compared with the last release, and a sample with the releases that wrote another file. `make long` compares all
with all.
"""

import json
import shutil
import subprocess
from functools import cache
from itertools import product

import pytest

from tests.compose.real import require_compose
from tests.released.replay import HERE
from tests.released.user_projects import CHANGES, LAST_RELEASES, OPTIONS, VALUES, list_projects
from tests.released.versions import LAST_RELEASE, code_of
from tests.support.cli import python, votesync
from votesync_cli.cluster.project.compose.parser import CLUSTER_SERVICE

VARIABLES = {"COMPOSE_PROJECT_NAME": "lab", "COMPOSE_PROFILES": "lab", "OWN_IMAGE": "mine:1", "OWN_USER": "1234:1234"}
VARIABLES["OWN_CONTEXT"] = "./mine"
DRY_RUN = "up", "--engine", "local", "--dry-run", "--json", *OPTIONS
# "many keys" has most keys at once. The releases differ in their builds, and in what they make of an edited file.
SAMPLE = "many keys", "own build", "comment"
SAMPLED_RELEASES = "0.6.0", "0.7.0", "0.8.0", LAST_RELEASE  # the generated services have had the same keys since 0.9.0
FOR_EVERY_CHANGE = {
    *product(SAMPLED_RELEASES, SAMPLE),
    *((LAST_RELEASE, change) for change in CHANGES if change not in CHANGES["many keys"]),
}
TABLE = [
    pytest.param(release, change, marks=() if (release, change) in FOR_EVERY_CHANGE else pytest.mark.long)
    for release in LAST_RELEASES
    for change in (*CHANGES, "comment")
]

# Where today's version deliberately differs from a release, and why.
DIFFERENT_PROJECTS = {
    "Another service builds the image that the first one has given up. In 0.7.0, nothing built it any more.": [
        "0.7.0-override-own_build-first",
        "0.7.0-override-own_build-all",
    ],
    "A `build` without a context extends the generated one. In 0.7.0, Compose failed, as it looked for a Dockerfile in `.`.": [
        f"0.7.0-override-{change}-{target}" for change in ("build", "build_args") for target in ("second", "all")
    ],
}


def run_release(code, commands):
    """Run [directory, words] in a release, and return the exit code, stdout and stderr of each."""
    text = json.dumps([[str(directory), words] for directory, words in commands])
    done = python("-P", str(HERE / "run_commands.py"), input=text, env={**VARIABLES, "PYTHONPATH": str(code)})
    return json.loads(done.stdout)


@pytest.fixture(scope="session")
def generate_file(tmp_path_factory):
    """A function that returns the compose file which a release generates."""

    @cache
    def generate(release):
        directory = tmp_path_factory.mktemp("lab")
        [(exit_code, _, errors)] = run_release(code_of(LAST_RELEASES[release]), [(directory, ["generate", *OPTIONS])])
        assert exit_code == 0, errors
        return directory / "compose.yml"

    return generate


def list_planned_services(json_lines):
    return [json.loads(line)["service"] for line in json_lines.splitlines()]


def ask_compose(directory):
    """Return the services as Compose reads them, or None if it refuses the files."""
    command = [*require_compose(), "config", "--format", "json"]
    done = subprocess.run(
        command, cwd=directory, env={"PATH": "/usr/local/bin:/usr/bin:/bin", **VARIABLES}, capture_output=True
    )
    return json.loads(done.stdout)["services"] if done.returncode == 0 else None


def read_setting(services, name, key):
    """Return what a key means for a service, without what depends on the version of votesync."""
    service = services[name]
    match key:
        case "build":  # that of its image, whichever service builds it
            builds = [
                each["build"] for each in (service, *services.values()) if "build" in each and each["image"] == service["image"]
            ]
            return builds[0] if builds else None
        case "image":
            return service["image"].partition(":")[0]
        case "healthcheck":
            return {field: value for field, value in service.get(key, {}).items() if field != "test"}
        case "environment" | "env_file":
            return {
                variable: service["environment"].get(variable) for variable in ("CHECKPOINT_BYTES", "SEGMENT_BYTES", "MESSAGES")
            }
        case "depends_on":  # 0.7.0 made every node depend on the first one
            return set(service.get(key, ())) - {"cluster_sync_1"}
        case "pull_policy":  # the files of 0.6.0 have none
            return service.get(key, "never")
    return service.get(key)


def find_differences(project, directory, exit_code, plan):
    """Yield a sentence for each thing that worked with the release, which answered `exit_code` and `plan`, and does not now."""
    before = ask_compose(directory) if project.way == "override" else None  # an edited file stays as it is
    today = votesync(directory, *DRY_RUN, code=None, **VARIABLES)
    if exit_code == 0 and today.returncode != 0:
        yield f"up exits with {today.returncode}: {today.stderr}"
    elif exit_code == 0 and list_planned_services(today.stdout) != list_planned_services(plan):
        yield f"up starts {list_planned_services(today.stdout)}"
    text = (directory / "compose.yml").read_bytes()
    votesync(directory, "generate", *OPTIONS, code=None if exit_code else 0, **VARIABLES)
    if project.way != "override" and (directory / "compose.yml").read_bytes() != text:
        yield "generate has changed an edited file"
    if before is None:
        return
    after = ask_compose(directory)
    if after is None or after.keys() != before.keys():
        yield f"Compose finds the services {after and list(after)}"
        return
    for name in before:
        for key in CHANGES[project.change]:
            if read_setting(after, name, key) != read_setting(before, name, key):
                yield f"`{key}` of {name} was {read_setting(before, name, key)}, and is {read_setting(after, name, key)}"


def test_the_table_has_every_key_that_votesync_supports():
    assert VALUES.keys() == CLUSTER_SERVICE.keys() - {"x-votesync"}  # the releases ignore that key


@pytest.mark.parametrize(("release", "change"), TABLE)
def test_a_changed_project_means_what_it_meant_to_the_release(generate_file, release, change, tmp_path):
    code = code_of(LAST_RELEASES[release])
    directories = {project: tmp_path / str(project) for project in list_projects(release, change)}
    for project, directory in directories.items():
        directory.mkdir()
        shutil.copy(generate_file(release), directory)
        project.apply(directory)
    answers = run_release(code, [(directory, DRY_RUN) for directory in directories.values()])
    assert any(exit_code == 0 for exit_code, _, _ in answers) or (release, change) == ("0.7.0", "comment"), answers
    different = {}
    for (project, directory), (exit_code, plan, _) in zip(directories.items(), answers, strict=True):
        if differences := list(find_differences(project, directory, exit_code, plan)):
            different[str(project)] = differences
    expected = {name for names in DIFFERENT_PROJECTS.values() for name in names} & set(map(str, directories))
    assert different.keys() == expected, different
