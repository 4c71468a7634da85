"""Reads the evidence of packages in the background, so that a slow registry delays no page."""

import time
from concurrent.futures import Future, wait
from threading import Lock, Thread
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_core.api.attestation import AttestationSpec
from sluice_core.api.server import is_server_uri
from sluice_operator.registry.uri import parse_version

from sluice.errors import InvalidInputError, UnavailableError
from sluice.services.approvals.attach import build_from_package
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.rollouts.waiting import Model

WAIT_SECONDS: Final = 1.0
"""How long after the start of a read its callers wait for it."""
RETRY_SECONDS: Final = 30.0
_MAX_KEPT, _MAX_RUNNING = 32, 4

_Read = Future[list[AttestationSpec]]
_reads: Final[dict[tuple[str, Model], tuple[float, _Read]]] = {}
"""The start time and result of each read, by the deployment's UID and the model."""
_lock: Final = Lock()


def load_attestations(target: Target, uid: str, model: Model) -> list[AttestationSpec]:
    """Return the attestations of a deployment's model, which are read from its package once.

    Raises:
        UnavailableError: The package is still being read, or its workspace is unknown.
        InvalidInputError: In a cluster, the model is not a version in the registry.
    """
    if is_server_uri(model.uri):
        return []
    uri = hide_passwords(model.uri)
    if target.traits.is_shared and not parse_version(model.uri):
        # Any other URI would let the author of a spec choose what this process reads.
        raise InvalidInputError(
            f"{uri} is not a version in the model registry, so its package is not read",
            code="InvalidModelUri",
        )
    is_exact = model.digest or not parse_version(model.uri)
    if not (is_exact or target.workspace or choose_installation(target).is_listening()):
        raise UnavailableError(  # another workspace could have another model with this number
            f"Sluice is not running, so the workspace that has {uri} is unknown. Start Sluice, or"
            " restart the console with `--workspace`.",
            code="NotRunning",
        )
    began, read = _find_or_start(target, uid, model)
    if read and wait([read], max(0, began + WAIT_SECONDS - time.monotonic())).done:
        return read.result()
    raise UnavailableError(f"Still reading {uri}. This page updates automatically.")


def _find_or_start(target: Target, uid: str, model: Model) -> tuple[float, _Read | None]:
    key, now = (uid, model), time.monotonic()
    with _lock:
        began, read = _reads.get(key, (now, None))
        if read and not (read.done() and read.exception() and now > began + RETRY_SECONDS):
            return began, read
        finished = [other for other, (_, one) in _reads.items() if one.done()]
        if len(_reads) - len(finished) >= _MAX_RUNNING:
            return began, read
        if len(_reads) >= _MAX_KEPT:
            del _reads[finished[0]]
        _reads[key] = now, (read := _Read())
    # Unlike a pool's thread, a daemon does not keep the process from exiting.
    Thread(target=_run, args=(read, target, model), name="read package", daemon=True).start()
    return now, read


def _run(read: _Read, target: Target, model: Model) -> None:
    try:
        read.set_result(
            build_from_package(target, model, choose_installation(target).find_workspace())
        )
    except Exception as error:  # noqa: BLE001 - raised again in the caller's thread
        read.set_exception(error)
