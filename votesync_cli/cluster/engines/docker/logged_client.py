"""The SDK's client, with each request in the debug log."""

import re
from typing import Any
from urllib.parse import urlsplit

from docker.api.client import APIClient
from requests import PreparedRequest, Response

from votesync_cli.support.debug_log import TimedAction, is_debugging, mask_unknown_words

# The fixed parts of the API's paths. Anything else is a name, which may come from a variable.
_API_WORDS = frozenset(
    {"_ping", "build", "events", "info", "swarm", "system", "version"}
    | {"configs", "containers", "distribution", "exec", "images", "networks", "nodes", "secrets", "services", "tasks"}
    | {"archive", "attach", "connect", "create", "disconnect", "get", "history", "json", "kill", "load", "logs", "pause"}
    | {"push", "rename", "restart", "start", "stats", "stop", "tag", "top", "unpause", "update", "volumes", "wait"}
)
_API_VERSION = re.compile(r"^/v[\d.]+(?=/)")
_ENGINE_ID = re.compile(r"/(?:containers/|exec/|images/sha256:)([0-9a-f]{64})(?:/|$)")
_SHORT_ID_LENGTH = 12


class LoggedClient(APIClient):
    """The class of every connection to an engine."""

    def send(self, request: PreparedRequest, **options: Any) -> Response:
        """Send a request. If the answer is a stream, the logged time ends where the stream begins."""
        if not is_debugging():
            return super().send(request, **options)
        action = TimedAction(f"request {request.method} {describe_url(request.url or '')}")
        with action.log_failure():
            response = super().send(request, **options)
        action.log_outcome(f"{response.status_code}, streaming" if options.get("stream") else str(response.status_code))
        return response


def describe_url(url: str) -> str:
    """Return the path of a request without names, and with an ID as short as `docker ps` shows it."""
    path = _API_VERSION.sub("", urlsplit(url).path)
    masked = "/" + "/".join(mask_unknown_words(path.split("/")[1:], _API_WORDS))
    if found := _ENGINE_ID.match(path):
        return masked.replace("*", found[1][:_SHORT_ID_LENGTH], 1)
    return masked
