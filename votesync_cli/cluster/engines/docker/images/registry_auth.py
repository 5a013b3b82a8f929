"""Registry logins from ~/.docker/config.json. A credential helper that is missing or fails is skipped.

Public images need no login, and a pull that does need one fails with the registry's own message.
"""

import contextlib
import warnings
from collections.abc import Iterator
from typing import Any

from docker.auth import INDEX_NAME, AuthConfig
from docker.credentials import StoreError
from docker.errors import DockerException

from votesync_cli.output.progress import print_note
from votesync_cli.support.debug_log import TimedAction, is_debugging, log_suppressed_error

# A helper may also print invalid JSON, or JSON of an unexpected shape.
_HELPER_ERRORS = (DockerException, StoreError, ValueError, LookupError, TypeError, AttributeError)


class _Logins(AuthConfig):
    """The SDK's logins, without those whose helper fails."""

    def __init__(self, config: dict[str, Any]) -> None:
        super().__init__(config)
        self._reported: set[str] = set()

    @property
    def is_empty(self) -> bool:
        return False  # the SDK would replace empty logins with its own

    def resolve_authconfig(self, registry: str | None = None) -> Any:
        with self._tolerating(self.get_credential_store(registry), registry or INDEX_NAME):
            return super().resolve_authconfig(registry)
        return None

    def get_all_credentials(self) -> dict[str, Any]:
        return {}  # the SDK would ask every helper before it builds votesync's image, whose base is there already

    @contextlib.contextmanager
    def _tolerating(self, helper: str | None, registry: str) -> Iterator[None]:
        action = TimedAction("program docker-credential-*") if helper and is_debugging() else None  # the SDK runs it
        try:
            with warnings.catch_warnings():
                warnings.filterwarnings("ignore", "docker-credential-")  # the note below says the same
                yield
        except _HELPER_ERRORS:
            log_suppressed_error()
            if str(helper) not in self._reported:
                self._reported.add(str(helper))
                print_note(
                    f"docker-credential-{helper}, which Docker's config.json names, is missing or failed."
                    f" Continuing without a login for {registry}."
                )
        finally:
            if action is not None:
                action.log_outcome("ended")


def tolerate_failing_helpers(api: Any) -> None:
    """Make a client continue without a login if a credential helper fails.

    The SDK has no public way to set its logins. If a later one keeps them elsewhere, it handles them in its own way.
    """
    api._auth_configs = _Logins(dict(getattr(api, "_auth_configs", {})))
