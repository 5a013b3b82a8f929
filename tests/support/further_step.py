"""Runs a check as a user would, and then the one further step that its result prints."""

import json
import shlex

from tests.support.cli import python
from votesync_cli.verify.decision import Result


def run_check(directory, words):
    """Return the rows of `--json` of a check, whose exit code must be that of its result."""
    done = python("-m", "votesync_cli", *words, "--json", code=None, cwd=directory, timeout=900)
    assert done.stdout, f"votesync {shlex.join(words)} gave no result in {directory}:\n{done.stderr}"
    rows = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == Result(rows[-1]["verdict"]).exit_code, rows[-1]
    return rows


def take_further_step(directory, result):
    """Return the last rows of a check, and of the `verify` that it prints as its only next step if it is inconclusive."""
    commands = [shlex.split(line) for line in result["next_step"].splitlines()[1:]]
    match result["verdict"], commands:
        case "INCONCLUSIVE", [["votesync", "verify", *options]]:
            return [result, run_check(directory, ["verify", *options])[-1]]
    return [result]


def describe_results(results):
    """Return indented lines with the sentence of each result, and the step that follows it unless it is a pass."""
    texts = [f"{each['sentence']}\n{'' if each['verdict'] == 'PASS' else each['next_step']}" for each in results]
    return "\n".join(f"    {line}" for text in texts for line in text.splitlines())
