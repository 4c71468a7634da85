"""Copies checkpoints to a ConfigMap, which the database's administrator cannot change.

This is the ledger's only request to Kubernetes, so it does not use the API client.
"""

import json
import ssl
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

from sluice_base.network import accept_legacy_certificates

from sluice_ledger.audit import AuditLog
from sluice_ledger.audit.checkpoint import CONFIG_MAP_KEY, Checkpoint, parse_checkpoints
from sluice_ledger.audit.log_file import export_pages
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.errors import LedgerError

ACCOUNT_FOLDER = Path("/var/run/secrets/kubernetes.io/serviceaccount")
MAX_CHECKPOINTS = 500
"""About 130 KB of the 1 MiB that a ConfigMap can hold."""
TIMEOUT_SECONDS = 5.0
_ATTEMPTS = 3


class ConfigMapCopy:
    """A ConfigMap in the Pod's namespace. It must exist."""

    def __init__(
        self,
        name: str,
        open_log: Callable[[], AuditLog],
        environment: Mapping[str, str],
        account: Path = ACCOUNT_FOLDER,
    ) -> None:
        """Take the API server's address from the environment, and the login from `account`."""
        self._name, self._open_log, self._account = name, open_log, account
        self._host = environment.get("KUBERNETES_SERVICE_HOST", "")
        self._port = environment.get("KUBERNETES_SERVICE_PORT", "443")

    def keep(self, checkpoint: Checkpoint) -> None:
        """Add a checkpoint, unless another replica has already done so.

        Raises:
            LedgerError: The ConfigMap cannot be read or written.
        """
        for _ in range(_ATTEMPTS):
            body = self._request("GET") or {}
            data = body.get("data") or {}
            kept = parse_checkpoints(data.get(CONFIG_MAP_KEY, ""), f"ConfigMap {self._name}")
            if checkpoint in kept:
                return
            kept.append(checkpoint)
            if len(kept) > MAX_CHECKPOINTS:
                kept = thin_out(kept, self._open_log())
            data[CONFIG_MAP_KEY] = "\n".join(one.note for one in kept)
            if self._request("PUT", json.dumps(body | {"data": data})):
                return
        raise self._explain("other writers keep changing it")

    def _request(self, method: str, body: str | None = None) -> dict[str, Any] | None:
        """Return the ConfigMap, or None if it changed after it was read."""
        if not self._host:
            raise self._explain("KUBERNETES_SERVICE_HOST is not set")
        try:
            token, namespace = (
                (self._account / name).read_text().strip() for name in ("token", "namespace")
            )
            context = accept_legacy_certificates(
                ssl.create_default_context(cafile=self._account / "ca.crt")
            )
            headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
            with closing(
                HTTPSConnection(
                    self._host, int(self._port), timeout=TIMEOUT_SECONDS, context=context
                )
            ) as connection:
                path = f"/api/v1/namespaces/{namespace}/configmaps/{self._name}"
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                found: dict[str, Any] = json.load(response)
        except (OSError, HTTPException, ValueError) as error:
            raise self._explain(str(error)) from error
        if response.status not in {HTTPStatus.OK, HTTPStatus.CONFLICT}:
            raise self._explain(found.get("message", response.reason))
        return found if response.status == HTTPStatus.OK else None

    def _explain(self, cause: str) -> LedgerError:
        return LedgerError(
            f"cannot copy the checkpoint to the ConfigMap {self._name}: {cause}; check that it"
            " exists, and that the ledger's ServiceAccount can reach and update it",
            code="CheckpointNotCopied",
        )


def thin_out(kept: Sequence[Checkpoint], log: AuditLog) -> list[Checkpoint]:
    """Drop every second checkpoint that a later one implies. Evidence of a change always stays."""
    matched = verify_log(export_pages(log), kept).matched
    dropped = set(sorted(matched, key=lambda one: one.size)[1:-1:2])
    return [one for one in kept if one not in dropped]
