"""The kinds of images and builds that users bring. Each function changes and starts a project of a release.

The keys of a service need no containers: `tests/e2e/test_user_projects.py` compares them.
"""

import json
import re
import shutil
import subprocess
from functools import partial

from tests.e2e.docker.docker_cluster import docker, format_compose_up
from tests.released.user_projects import NODES, OPTIONS, OWN_IMAGE_RECIPE, UserProject
from tests.support.waiting import LIMIT

UP = "up", "--engine", "docker", "--timeout", str(LIMIT), *OPTIONS
MARK = "ENV MADE_BY=user\n"  # shows in a container that it runs an image of the user
# It copies everything, and runs the source in `.votesync/image`.
COPY_ALL = f"""\
ARG BASE_IMAGE
FROM ${{BASE_IMAGE}}
RUN command -v python || ln -s "$(command -v python3)" /usr/local/bin/python
COPY . /project
ENV PYTHONPATH=/project/.votesync/image
{MARK}"""


class User:
    """Somebody who works with a release, and starts the project with its `up` or with Compose.

    `prebuilt` has the tags that the user has made with `docker build`, and `tags` all that have to be removed afterwards.
    """

    def __init__(self, cluster, release, code, starter, context):
        self.cluster = cluster
        self.release = release
        self.code = code
        self.starter = starter
        self.context = context
        self.prebuilt = []
        self.tags = []
        self.generated_tags = []
        context.mkdir()

    def run(self, *command):
        environment = self.cluster.environment | {"PYTHONPATH": str(self.code)}
        done = subprocess.run(command, cwd=self.cluster.directory, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"this did not work with {self.release}: {done.stderr}"

    def run_release(self, *words):
        python, *rest = self.cluster.command(*words)
        self.run(python, "-P", *rest)  # without -P, a standalone project's `node_runtime` would be imported

    def generate(self, *options):
        self.run_release("generate", *OPTIONS, *options)
        self.generated_tags = re.findall(r"votesync-node:\w+", (self.cluster.directory / "compose.yml").read_text("utf-8"))[:1]

    def start(self):
        if self.starter == "up":
            self.run_release(*UP)
        else:
            self.run(*format_compose_up())

    def write(self, name, text):
        (self.cluster.directory / name).write_text(text, "utf-8")

    def override(self, services):
        self.write("compose.override.yml", json.dumps({"services": services}))

    def name_image(self, repository):
        self.tags.append(f"{repository}:by-{self.cluster.name}-user")
        return self.tags[-1]

    def build(self, repository, dockerfile):
        (self.context / "Dockerfile").write_text(dockerfile, "utf-8")
        self.prebuilt.append(self.name_image(repository))
        docker("build", "-q", "-t", self.prebuilt[-1], str(self.context))
        return self.prebuilt[-1]

    def write_own_recipe(self):
        shutil.copytree(self.code / "node_runtime", self.context / "node_runtime")
        recipe = OWN_IMAGE_RECIPE.format(base=self.cluster.variables["VOTESYNC_BASE_IMAGE"]) + MARK
        (self.context / "Dockerfile").write_text(recipe, "utf-8")
        return recipe

    def edit_source(self):
        with (self.cluster.directory / "node_runtime/__init__.py").open("a") as file:
            file.write('EDITED = "yes"\n')

    def override_build(self, build):
        """Give all nodes a build. In the file of 0.7.0, that of the first service is enough."""
        self.override({node: {"build": build} for node in (NODES[:1] if self.release == "0.7.0" else NODES)})


def change_keys(user, *row):
    user.generate()
    UserProject(user.release, *row).apply(user.cluster.directory)
    user.start()


def name_prebuilt_image(user):
    user.generate()
    user.override({NODES[1]: {"image": user.build("mine", user.write_own_recipe())}})
    user.start()


def derive_image(user, repository, instructions, service):
    user.generate()
    user.start()
    ours = user.cluster.inspect(service)["Config"]["Image"]
    user.override({service: {"image": user.build(repository, f"FROM {ours}\n{instructions}")}})
    user.start()


def add_own_build(user):
    user.generate()
    user.write_own_recipe()
    user.override({NODES[1]: {"image": user.name_image("mine"), "build": {"context": str(user.context)}}})
    user.start()


def add_build_argument(user):
    user.generate()
    user.override_build({"args": {"COURSE": "ds"}})
    user.start()


def copy_whole_project(user):
    user.generate()
    user.write("Dockerfile", COPY_ALL)
    user.write(".dockerignore", "!.votesync/image\n")  # an upgrade step of 0.21.0
    user.override_build({"context": "."})
    user.start()


def rename_image(user):
    """The image of the first service gets a name beside `pull_policy: never`, which nobody has built yet."""
    user.generate()
    text = (user.cluster.directory / "compose.yml").read_text("utf-8")
    line = next(line for line in text.splitlines() if line.startswith("  image:"))
    user.write("compose.yml", text.replace(f"\n{line}\n", f"\n  image: {user.name_image('mine')}\n"))
    user.start()


def name_standalone_image(user):
    user.generate("--standalone")
    name = user.name_image("mine")
    if user.release == "0.7.0" or user.starter == "up":
        user.override({service: {"image": name} for service in (*NODES, "client_1")})
    else:
        user.override({NODES[0]: {"image": name, "build": {"context": "."}}})
    user.start()
    user.edit_source()


def clone_override(user):
    """The compose file is not under version control, so the test deletes it before today's `up`."""
    user.generate()
    shutil.copytree(user.code / "node_runtime", user.context / ".votesync/image/node_runtime")
    (user.context / "Dockerfile").write_text(COPY_ALL, "utf-8")
    build = {"context": str(user.context), "args": {"BASE_IMAGE": user.cluster.variables["VOTESYNC_BASE_IMAGE"]}}
    user.override({service: {"build": build} for service in (*NODES, "client_1")})
    user.start()


_RUN = f"USER root\nRUN echo patched > /patch\nUSER 65534\n{MARK}"
KINDS = {
    "comment": lambda user: change_keys(user, "comment"),
    "overridden keys": lambda user: change_keys(user, "override", "many keys", "all"),
    "edited keys": lambda user: change_keys(user, "edit", "many keys", "second"),
    "prebuilt image": name_prebuilt_image,
    "ours and ENV": partial(derive_image, repository="mine", instructions=MARK, service="client_1"),
    "ours and RUN": partial(derive_image, repository="mine", instructions=_RUN, service="client_1"),
    "ours and ENV in our repository": partial(derive_image, repository="votesync-node", instructions=MARK, service=NODES[1]),
    "ours and RUN in our repository": partial(derive_image, repository="votesync-node", instructions=_RUN, service="client_1"),
    "own build": add_own_build,
    "build argument": add_build_argument,
    "whole project as context": copy_whole_project,
    "renamed image": rename_image,
    "named standalone image": name_standalone_image,
    "clone": clone_override,
}
