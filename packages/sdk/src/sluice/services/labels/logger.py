"""The prediction logger of an installation, which finds the address and the token itself."""

import os
from contextlib import ExitStack
from dataclasses import replace
from typing import Any

import httpx
from sluice_client.logger import PredictionLogger
from sluice_client.predictor import read_ledger_token
from typing_extensions import override

from sluice.services.installation.cluster_services import connect
from sluice.services.installation.local.router import find_router
from sluice.services.installation.target import Target
from sluice.services.server.labels import TOKEN_FILE


class InstallationLogger(PredictionLogger):
    """Connects in the background, and again after a failure or a fork."""

    def __init__(self, target: Target) -> None:
        super().__init__("localhost")
        self._target, self._connections = target, dict[int, ExitStack]()

    @override
    def close(self, *args: Any, **options: Any) -> None:
        super().close(*args, **options)
        self._disconnect()

    @override
    def _post(self, key: tuple[str, str], body: bytes) -> dict[str, Any]:
        try:
            if os.getpid() not in self._connections:
                url, token = self._connect(self._connections.setdefault(os.getpid(), ExitStack()))
                self._server = replace(self._server, url=url, token=token or read_ledger_token)
            return super()._post(key, body)
        except Exception:
            self._disconnect()
            raise

    def _connect(self, stack: ExitStack) -> tuple[httpx.URL, str]:
        target = self._target
        if not target.is_cluster:
            return httpx.URL(find_router(target.home)), (target.home / TOKEN_FILE).read_text()
        if given := os.environ.get("SLUICE_LEDGER_URL"):
            url, token = httpx.URL(given), ""
            namespace = url.params.get("namespace") or target.namespace
        else:
            services = stack.enter_context(connect(target))
            url, token = httpx.URL(services.open_ledger("")), services.find_ledger_token("log")
            namespace = services.namespace
        return url.copy_set_param("namespace", namespace), token

    def _disconnect(self) -> None:
        self._connections.pop(os.getpid(), ExitStack()).close()
