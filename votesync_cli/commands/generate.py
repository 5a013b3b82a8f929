"""`votesync generate`: write the compose file without starting anything."""

from typing import Annotated

import typer

from votesync_cli.cluster.engines.context import in_current_directory
from votesync_cli.cluster.engines.selection import recorded_engine
from votesync_cli.cluster.project.compose.sources import FILE_NAMES
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import format_option
from votesync_cli.commands.options import ClusterOptions, ForceOption
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.saving import save_draft, write_compose_file
from votesync_cli.operations.standalone import check_portable, write_standalone_files
from votesync_cli.operations.survey import warn_of_unfit_journals
from votesync_cli.output.advice import format_command_line, name_compose, quote_word
from votesync_cli.output.progress import print_note
from votesync_cli.result import Said, plural, shorten_path

StandaloneOption = Annotated[
    bool,
    typer.Option("--standalone", help="Write a project that needs only Docker, with its source and a README."),
]


def generate(
    global_options: GlobalOptions, cluster: ClusterOptions, standalone: StandaloneOption = False, force: ForceOption = False
) -> Said:
    """Write compose.yml and the build context of its image, so that `docker compose up` works too.

    Options that are not given get their defaults, whatever the file had before.

    Examples:
      votesync generate --nodes 3
      votesync generate --standalone      a project to edit and to hand in
      votesync generate --logs text       `docker compose up` shows sentences
      votesync generate --publish 5100    node 0 on port 5100, node 1 on 5101, …
    """
    options = {**cluster, "standalone": True} if standalone else cluster
    draft = draft_compose_file(in_current_directory(global_options), options, force=force, from_defaults=True)
    project = draft.project
    if project.source_dir is None:
        save_draft(draft)
    else:
        check_portable(project)
        write_compose_file(draft)
        write_standalone_files(project, project.source_dir)
    if draft.reset:
        flags = " ".join(format_option(name, value) for name, value in draft.reset.items())
        print_note(f"`generate` starts from the defaults, so these stored settings were reset: {flags}")
    count = len(project.nodes)
    lines = [f"{project.file.name} describes {plural(count, 'node')} and {plural(len(project.clients), 'client')}."]
    lines += _suggest_next_steps(global_options, project)
    if project.source_dir is None:
        if "logs" not in cluster and project.node_kind.is_built_in:
            lines.append("Compose shows the votes as JSON. For sentences, generate with --logs text.")
        lines.append("For a project that needs only Docker, also in a clone, add --standalone.")
    return Said("generate", "\n".join(lines), {"file": str(project.file), "nodes": count, "written": draft.needs_write})


def _suggest_next_steps(global_options: GlobalOptions, project: ComposeProject) -> list[str]:
    """Return lines with the commands that can start the project. If its data is in the way, print a warning."""
    starters = warn_of_unfit_journals(project)
    lines = [f"Next: {format_command_line('up')}"] if "votesync" in starters else []
    is_on_other_engine = recorded_engine(project) not in {None, "docker"}  # then its nodes have the journals
    if "compose" in starters and not is_on_other_engine:
        lines.append(f"  or: {_format_compose_up(global_options, project)}")
    return lines


def _format_compose_up(global_options: GlobalOptions, project: ComposeProject) -> str:
    """Return the Compose command that starts this project, in the spelling that this machine has."""
    words = [name_compose()]
    if global_options.project:
        words.append(f"-p {global_options.project}")
    has_several_files = sum((project.directory / name).exists() for name in FILE_NAMES) > 1
    if global_options.file or has_several_files:  # the versions of Compose prefer different names
        words += [f"-f {quote_word(shorten_path(file))}" for file in project.files]
    return " ".join([*words, "up --build"])
