"""A project of an earlier release keeps its meaning, and only a command that rewrites its compose file converts anything."""

import json
import stat

import pytest

from tests.support.cli import votesync
from tests.support.old_forms import render_with_one_builder
from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.cluster.project.upgrade import upgrade_overrides

FIRST, SECOND, CLIENT = "cluster_sync_1", "cluster_sync_2", "client_1"
GENERATE = "-p", "lab", "generate", "--nodes", "2", "--clients", "1"
BUILD_OF_FIRST = f"# Our own nodes.\nservices:\n  {FIRST}:\n    build: nodes  # for all of them\n"


def make_spec(**settings):
    return ClusterSpec(cluster="lab", image="votesync-node:0123456789ab", nodes=2, clients=1, **settings)


def write_project(directory, override, **settings):
    """Write the compose file of 0.7.0, and an override, which is a text or its services. Return the path of the override."""
    (directory / "compose.yml").write_text(render_with_one_builder(make_spec(**settings)), "utf-8")
    text = override if isinstance(override, str) else json.dumps({"services": override})
    (directory / "compose.override.yml").write_text(text, "utf-8")
    return directory / "compose.override.yml"


def read_project(directory, main="compose.yml"):
    return load_project(ComposeSources((directory / main, directory / "compose.override.yml"), {}), "lab")


def convert(directory, override, *, can_reset=True, **settings):
    """Return the project before and after its compose file is replaced by today's."""
    file = write_project(directory, override, **settings)
    before = read_project(directory)
    old_text = before.file.read_text("utf-8")
    new_text = render(make_spec(**settings))
    for path, text in upgrade_overrides(old_text, new_text, {file: file.read_text("utf-8")}, can_reset=can_reset).items():
        path.write_text(text, "utf-8")
    before.file.write_text(new_text, "utf-8")
    return before, read_project(directory)


def find_builds(project):
    """Return for each service how its image is built, whichever service does that."""
    builds = {service.image: service.build for service in reversed(project.services) if service.build}
    return {service.name: builds.get(service.image) for service in project.services}


def list_contexts(project):
    return [build.context.name for build in find_builds(project).values()]


OVERRIDES = {
    "a context": {FIRST: {"build": {"context": "nodes"}}},
    "an argument": {FIRST: {"build": {"args": {"COURSE": "ds"}}}},
    "another service has other keys": {FIRST: {"build": "nodes"}, SECOND: {"mem_limit": "1g"}, CLIENT: None},
    "a prebuilt client": {FIRST: {"build": "nodes"}, CLIENT: {"image": "mine"}},
    "one image of the user for all": {FIRST: {"image": "a", "build": "nodes"}, SECOND: {"image": "a"}, CLIENT: {"image": "a"}},
    "a client with its own directory": {CLIENT: {"image": "mine", "build": "client"}},
    "a client with its own Dockerfile": {CLIENT: {"image": "mine", "build": {"dockerfile": "Dockerfile.client"}}},
    "a client with a list of arguments": {CLIENT: {"image": "mine", "build": {"context": "client", "args": ["A=1"]}}},
    "a client with its own base": {CLIENT: {"image": "mine", "build": {"context": "client", "args": {"BASE_IMAGE": "b"}}}},
    "comments": BUILD_OF_FIRST,
    "a merge key": f"x-ours: &ours\n  build: {{context: nodes}}\nservices:\n  {FIRST}:\n    <<: *ours\n",
    "an alias": f"services:\n  {FIRST}: {{build: nodes}}\n  {SECOND}: &big {{mem_limit: 1g}}\n  {CLIENT}: *big\n",
    "a tag": f"services:\n  {FIRST}:\n    build: !override {{context: nodes}}\n",
    "a variable": f"services:\n  {FIRST}:\n    build: ${{OURS:-nodes}}\n",
    "two documents": f"{BUILD_OF_FIRST}---\nservices:\n  {FIRST}:\n    build: {{args: {{A: '1'}}}}\n---\n",
}


@pytest.mark.parametrize("override", OVERRIDES.values(), ids=OVERRIDES)
def test_each_service_runs_an_image_that_is_built_as_before(tmp_path, override):
    before, after = convert(tmp_path, override)
    assert find_builds(after) == find_builds(before)


@pytest.mark.parametrize("override", OVERRIDES.values(), ids=OVERRIDES)
def test_an_override_is_converted_only_once_if_the_compose_file_could_not_be_written(tmp_path, override):
    convert(tmp_path, override)
    texts = {tmp_path: (tmp_path / "compose.override.yml").read_text("utf-8")}
    assert upgrade_overrides(render_with_one_builder(make_spec()), render(make_spec()), texts, can_reset=True) == {}


def test_nodes_of_the_user_follow_the_build_of_the_links(tmp_path):
    _, after = convert(tmp_path, {"links": {"build": "nodes"}}, node="./node")
    assert list_contexts(after) == ["nodes"] * 4


def test_only_the_first_service_gets_a_build_that_it_has_under_a_name_of_its_own(tmp_path):
    _, after = convert(tmp_path, {FIRST: {"image": "mine", "build": "nodes"}})
    assert list_contexts(after) == ["nodes", "image", "image"]


def test_a_standalone_project_still_builds_its_source_under_the_user_s_name(tmp_path):
    _, after = convert(tmp_path, {name: {"image": "mine"} for name in (FIRST, SECOND, CLIENT)}, standalone=True)
    assert after.with_own_image == set()


def test_docker_compose_1_gets_no_tag_that_it_cannot_read(tmp_path):
    _, after = convert(tmp_path, {CLIENT: {"image": "mine"}}, can_reset=False)
    assert "!reset" not in (tmp_path / "compose.override.yml").read_text("utf-8")
    assert after.with_own_image == {CLIENT}


def test_values_keep_their_spelling_and_another_service_gets_no_build(tmp_path):
    values = "      A: 3.10\n      B: '1e3'\n      C: yes\n      D:\n      E: ${E:-é}\n"
    convert(tmp_path, f"{BUILD_OF_FIRST}  {SECOND}: &ours\n    labels:\n{values}  tool:\n    <<: *ours\n    image: tool\n")
    assert (tmp_path / "compose.override.yml").read_text("utf-8").partition("\n\n")[0] == (
        f"services:\n  {FIRST}:\n    build: &id001 nodes\n  {SECOND}:\n    labels: &id002\n{values}    build: *id001\n"
        f"  tool:\n    <<:\n      labels: *id002\n    image: tool\n  {CLIENT}:\n    build: *id001"
    )


def test_generate_writes_today_s_form_and_keeps_the_old_text_of_the_override(tmp_path):
    file = write_project(tmp_path, BUILD_OF_FIRST)
    assert "Converted compose.override.yml" in votesync(tmp_path, *GENERATE).stderr
    assert [service.build.context.name for service in read_project(tmp_path).services] == ["nodes"] * 3
    assert file.read_text("utf-8").endswith("".join(f"# {line}\n" for line in BUILD_OF_FIRST.splitlines()))


def test_the_override_follows_a_pinned_file_s_replacement(tmp_path):
    write_project(tmp_path, BUILD_OF_FIRST, pinned=True)
    (tmp_path / "compose.yml").rename(tmp_path / "docker-compose.yml")
    votesync(tmp_path, *GENERATE)
    assert list_contexts(read_project(tmp_path)) == ["nodes"] * 3


def test_a_private_override_behind_a_link_stays_private_and_linked(tmp_path):
    link = write_project(tmp_path, BUILD_OF_FIRST)
    file = link.rename(tmp_path / "private.yml")
    file.chmod(0o600)
    link.symlink_to(file.name)
    votesync(tmp_path, *GENERATE)
    assert link.is_symlink()
    assert CLIENT in file.read_text("utf-8")
    assert stat.S_IMODE(file.stat().st_mode) == 0o600


@pytest.mark.parametrize(
    ("override", "command"),
    [
        pytest.param(BUILD_OF_FIRST, ("-p", "lab", "ps", "--engine", "local"), id="a command that only reads"),
        pytest.param(BUILD_OF_FIRST, ("-p", "lab", "up", "--engine", "local", "--dry-run"), id="a dry run"),
        pytest.param({FIRST: {"mem_limit": "1g"}, "database": {"image": "postgres"}}, GENERATE, id="no image of the cluster"),
        pytest.param({name: {"build": "nodes"} for name in (FIRST, SECOND, CLIENT)}, GENERATE, id="each service has the build"),
    ],
)
def test_an_override_is_not_written_without_need(tmp_path, override, command):
    file = write_project(tmp_path, override)
    before = file.read_bytes()
    votesync(tmp_path, *command)
    assert file.read_bytes() == before


def test_an_edited_compose_file_keeps_its_form_and_its_override(tmp_path):
    file = write_project(tmp_path, BUILD_OF_FIRST)
    with (tmp_path / "compose.yml").open("a", encoding="utf-8") as main:
        main.write("# our lab\n")
    votesync(tmp_path, *GENERATE)
    assert file.read_text("utf-8") == BUILD_OF_FIRST
    assert list_contexts(read_project(tmp_path)) == ["nodes"] * 3


def test_a_mistake_in_an_override_is_named_by_its_line_on_the_disk(tmp_path):
    write_project(tmp_path, f"{BUILD_OF_FIRST}\n\n\n\n    mem_limit: much\n")
    assert "compose.override.yml:9" in votesync(tmp_path, *GENERATE, code=2).stderr


def test_a_start_that_fails_puts_both_files_back(tmp_path):
    file = write_project(tmp_path, f"{BUILD_OF_FIRST}    command: [python, -m, node_runtime, node, --no-such-option]\n")
    before = file.read_bytes(), (tmp_path / "compose.yml").read_bytes()
    said = votesync(tmp_path, "up", "--engine", "local", code=1).stderr
    assert "Converted compose.override.yml" in said
    assert (file.read_bytes(), (tmp_path / "compose.yml").read_bytes()) == before


def test_the_remark_in_the_writer_is_read_and_not_written_again(tmp_path):
    text = render(make_spec(keep="recent", copies=True))
    [line] = [line for line in text.splitlines() if line.startswith("  writer:")]
    assert "need votesync" not in line
    marked = text.replace(line, f'{line[:-1]} (these journals need votesync 0.3.0 or newer)"')
    assert load_project(ComposeSources((tmp_path / "compose.yml",), {}), "lab", marked).settings["writer"] == make_spec().writer


@pytest.mark.parametrize("edit", ["", "# mine\n"], ids=["as generated", "edited"])
def test_the_default_base_image_of_an_earlier_release_gives_way_to_todays(tmp_path, edit):
    file = tmp_path / "compose.yml"
    file.write_text(old_text := render(make_spec(base_image="python:3.12-slim")) + edit, "utf-8")
    assert load_project(ComposeSources((file,), {}), "lab").base_image == "python:3.15-slim"
    votesync(tmp_path, "-p", "lab", "--engine", "local", "up", "--no-wait", VOTESYNC_BASE_IMAGE="")
    votesync(tmp_path, "-p", "lab", "down", "--no-keep")
    assert (file.read_text("utf-8") == old_text, "python:3.12" in file.read_text("utf-8")) == (bool(edit), bool(edit))


def test_a_base_image_that_the_user_has_chosen_stays(tmp_path):
    file = tmp_path / "compose.yml"
    file.write_text(render(make_spec(base_image="python:3.13-slim")), "utf-8")
    assert load_project(ComposeSources((file,), {}), "lab").base_image == "python:3.13-slim"


def test_the_old_default_is_refused_as_a_choice(tmp_path):
    stderr = votesync(tmp_path, *GENERATE, code=4, VOTESYNC_BASE_IMAGE="python:3.12-slim").stderr
    assert "Change `VOTESYNC_BASE_IMAGE=python:3.12-slim`" in stderr
    assert not (tmp_path / "compose.yml").exists()
