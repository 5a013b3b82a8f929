"""What `votesync send` prints for the replies of the nodes."""

from node_runtime.errors import RECOVER_HINT
from votesync_cli.commands.send import summarize_replies


def test_the_hint_of_a_node_without_a_majority_is_printed_once():
    refused = {"ok": False, "session": "a", "code": "no_quorum", "error": f"no majority. {RECOVER_HINT}"}
    result = summarize_replies([refused, refused], 2, 0)
    assert "\n".join(result.errors).count("votesync recover") == 1
