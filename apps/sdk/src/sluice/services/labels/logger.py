"""The prediction logger of an installation, which finds the address and the token itself."""

import json
import os
from contextlib import ExitStack
from dataclasses import replace
from typing import Any

import httpx
from sluice_client.logger import PredictionLogger
from sluice_client.predictor import read_ledger_token
from typing_extensions import override

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.local import router  # noqa: F401 - see InstallationLogger
from sluice.services.installation.target import Target


class InstallationLogger(PredictionLogger):
    """Connects in the background, and again after a failure or a fork.

    The module that finds the router is imported beforehand, because an import in the background
    is not safe during a fork or while the interpreter exits.
    """

    def __init__(self, target: Target) -> None:
        super().__init__("localhost")
        self._installation, self._connections = choose_installation(target), dict[int, ExitStack]()

    @override
    def close(self, *args: Any, **options: Any) -> None:
        super().close(*args, **options)
        self._disconnect()

    def send(self, name: str, version: str, records: list[dict[str, Any]]) -> dict[str, Any]:
        """Send records at once, and return the ledger's response."""
        return self._post((name, version), json.dumps({"records": records}).encode())

    @override
    def _post(self, key: tuple[str, str], body: bytes) -> dict[str, Any]:
        try:
            if os.getpid() not in self._connections:
                stack = self._connections.setdefault(os.getpid(), ExitStack())
                url, token = stack.enter_context(self._installation.locate_prediction_log())
                self._server = replace(
                    self._server, url=httpx.URL(url), token=token or read_ledger_token
                )
            return super()._post(key, body)
        except Exception:
            self._disconnect()
            raise

    def _disconnect(self) -> None:
        self._connections.pop(os.getpid(), ExitStack()).close()
