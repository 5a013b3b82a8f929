"""`votesync generate`: write the compose file without starting anything."""

from __future__ import annotations

import shutil

from votesync_cli.advice import format_command_line, quote_word
from votesync_cli.cluster.engines.context import in_current_directory
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.commands.options import ClusterOptions, ForceOption
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file, save_draft
from votesync_cli.operations.survey import warn_of_unfit_journals
from votesync_cli.programs import command_output
from votesync_cli.result import Said, plural, shorten_path


def generate(global_options: GlobalOptions, cluster: ClusterOptions, force: ForceOption = False) -> Said:
    """Write compose.yml and the build context of its image, so that `docker compose up` works too.

    Examples:
      votesync generate --nodes 3
      votesync generate --logs text       `docker compose up` shows sentences
      votesync generate --publish 5100    node 0 on port 5100, node 1 on 5101, …
    """
    draft = draft_compose_file(in_current_directory(global_options), cluster, force=force, from_defaults=True)
    save_draft(draft)
    warn_of_unfit_journals(draft.project)
    path = draft.project.file
    count = len(draft.project.nodes)
    clients = plural(len(draft.project.clients), "client")
    text = (
        f"{path.name} describes {plural(count, 'node')} and {clients}.\n"
        f"Next: {format_command_line('up')}\n"
        f"  or: {_format_compose_up(global_options, draft.project)}"
    )
    if "logs" not in cluster and not draft.project.has_custom_nodes:
        text += "\nCompose shows the votes as JSON. For sentences, generate with --logs text."
    return Said("generate", text, {"file": str(path), "nodes": count, "written": draft.needs_write})


def _format_compose_up(global_options: GlobalOptions, project: ComposeProject) -> str:
    """Return the Compose command that starts this project, in the spelling that this machine has."""
    has_only_standalone = shutil.which("docker-compose") and not command_output(["docker", "compose", "version"])
    words = ["docker-compose" if has_only_standalone else "docker compose"]
    if global_options.project:
        words.append(f"-p {global_options.project}")
    if global_options.file:
        words += [f"-f {quote_word(shorten_path(file))}" for file in project.files]
    return " ".join([*words, "up --build"])
