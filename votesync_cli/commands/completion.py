"""`votesync completion SHELL`: the script that lets a shell complete commands, options and values."""

import os
from pathlib import PurePath
from typing import Annotated, Literal, get_args

import typer
lazy from typer.completion import get_completion_script  # type: ignore[attr-defined]  # not exported by Typer

from votesync_cli.errors import UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.result import Said

Shell = Literal["bash", "zsh", "fish"]
SHELLS = get_args(Shell)

ShellArgument = Annotated[
    Shell | None, typer.Argument(metavar="[bash|zsh|fish]", help="The shell; default: the one in $SHELL.")
]


def completion(global_options: GlobalOptions, shell: ShellArgument = None) -> Said:
    """Print a script that completes commands, options, nodes and runs when you press TAB.

    Examples:
      source <(votesync completion bash)    in ~/.bashrc, or in ~/.zshrc with zsh
      votesync completion fish > ~/.config/fish/completions/votesync.fish
    """
    name = shell or PurePath(os.environ.get("SHELL", "")).name
    if name not in SHELLS:
        raise UsageError(f"Completion is not available for the shell {name!r}.", f"Choose {', '.join(SHELLS)}.")
    script = get_completion_script(prog_name="votesync", complete_var="_VOTESYNC_COMPLETE", shell=name)
    return Said("completion", script, {"shell": name})
