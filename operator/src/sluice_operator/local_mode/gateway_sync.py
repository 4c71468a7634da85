"""Keeps the local gateway in sync with the specs and token files in the state directory."""

import stat
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.governance.settings import get_settings_status
from sluice_kube.resources import Object, name_of, namespace_of

from sluice_operator.backend.local.envoy_config import GatewaySettings
from sluice_operator.controller.workqueue import Key
from sluice_operator.gateway.policy import build_access_conditions, resolve_policy
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.conditions import Condition

MAX_TOKEN_FILE_BYTES = 1024 * 1024
"""The size limit of a Secret."""
SETTLE_POLLS = 3
"""Polls before a change applies, because editors briefly empty or move a file when saving."""


def read_token_file(path: Path) -> bytes | None:
    """Return the content of a token file, or None if it does not exist.

    Raises:
        SpecError: The file cannot be read.
    """
    try:
        found = path.stat()
        if not stat.S_ISREG(found.st_mode) or found.st_size > MAX_TOKEN_FILE_BYTES:
            raise SpecError(
                f"{path} is not a regular file of at most 1 MiB",
                hint="move it elsewhere",
                code="InvalidTokenFile",
            )
        return path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise SpecError(
            f"cannot read {path}: {error.strerror}",
            hint="check its permissions",
            code="UnreadableFile",
        ) from error


@dataclass(slots=True)
class WatchedTokenFile:
    """The content of a token file, or a message that explains why it is unavailable."""

    in_force: bytes | str
    polls_since_change: int = 0


class GatewaySync:
    """Applies deployment settings to the gateway. Used only by the controller thread."""

    def __init__(
        self, home: Home, configure: Callable[[str, GatewaySettings], None], *, exposed: bool
    ) -> None:
        """`exposed` specifies whether the gateway listens on a non-loopback address."""
        self._home, self._configure, self._exposed = home, configure, exposed
        self._deployments: dict[Key, tuple[Object, Spec]] = {}
        self._files: dict[Path, WatchedTokenFile] = {}

    def apply(self, body: Object, spec: Spec) -> tuple[Condition, ...]:
        """Configure the gateway for a deployment. See `Dependencies.gateway`."""
        self._deployments[namespace_of(body), name_of(body)] = body, spec
        policy = resolve_policy(body, spec.access, self._read_tokens, exposed=self._exposed)
        outputs = get_settings_status(body).get("outputsByRevision") or spec.outputs
        settings = GatewaySettings(access=policy, fallback=spec.fallback, outputs=outputs)
        self._configure(name_of(body), settings)
        return build_access_conditions(policy)

    def has_changes(self) -> bool:
        """Return whether a token file differs from the one in force."""
        return any(_read_or_explain(path) != file.in_force for path, file in self._files.items())

    def poll(self) -> tuple[Key, ...]:
        """Apply changed token files, and return the deployments whose status may be stale."""
        has_changed = False
        for path, file in self._files.items():
            found = _read_or_explain(path)
            file.polls_since_change = 0 if found == file.in_force else file.polls_since_change + 1
            if file.polls_since_change >= SETTLE_POLLS:
                self._files[path], has_changed = WatchedTokenFile(found), True
        if not has_changed:
            return ()
        for body, spec in self._deployments.values():  # a pass may fail before it applies them
            self.apply(body, spec)
        return tuple(self._deployments)

    def _read_tokens(self, secret: str, key: str) -> bytes:
        path = self._home.locate_tokens(secret, key)
        if path not in self._files:
            self._files[path] = WatchedTokenFile(_read_or_explain(path))
        content = self._files[path].in_force
        if isinstance(content, str):
            raise SpecError(content, code="TokenFileUnavailable")
        return content


def _read_or_explain(path: Path) -> bytes | str:
    try:
        content = read_token_file(path)
    except SpecError as error:
        return str(error)
    return f"{path} is missing; run `sluice token create`" if content is None else content
