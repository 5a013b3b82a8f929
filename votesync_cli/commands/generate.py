"""`votesync generate`: write the compose file without starting anything."""

from __future__ import annotations

from votesync_cli.actions.draft import draft_compose_file, save_draft
from votesync_cli.actions.survey import warn_of_unfit_journals
from votesync_cli.engines.context import in_current_directory
from votesync_cli.global_options import GlobalOptions
from votesync_cli.options import ClusterOptions, ForceOption
from votesync_cli.result import Said, plural


def generate(global_options: GlobalOptions, cluster: ClusterOptions, force: ForceOption = False) -> Said:
    """Write compose.yml and the build context of its image, so that `docker compose up` works too.

    Examples:
      votesync generate --nodes 3
      votesync generate --publish 5100    node 0 on port 5100, node 1 on 5101, …
    """
    draft = draft_compose_file(in_current_directory(global_options), cluster, force=force, from_defaults=True)
    save_draft(draft)
    warn_of_unfit_journals(draft.project)
    path = draft.project.file
    count = len(draft.project.nodes)
    clients = plural(len(draft.project.clients), "client")
    text = f"{path.name} describes {plural(count, 'node')} and {clients}. Next: votesync up"
    return Said("generate", text, {"file": str(path), "nodes": count, "written": draft.needs_write})
