"""Runs the console in a Pod, behind the front. On your own machine, use `sluice console`."""

import logging
import os
import signal
import sys
from contextlib import suppress
from typing import Final

import uvicorn
from sluice.services.installation.cluster.pod_sessions import PodSessions
from sluice.services.installation.registry import find_user_registry
from sluice.services.installation.target import Backends
from sluice.services.messages.errors import KNOWN_ERRORS, format_error
from sluice_base.listening import listen
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from sluice_console.app import create_app
from sluice_console.front_login import FrontLogin, ImpersonatingLogin
from sluice_console.links import Links
from sluice_console.server import tune_process
from sluice_console.settings import Settings, read_settings

HEALTH_PATH: Final = "/healthz"
_SHUTDOWN_SECONDS: Final = 15
_MAX_HEADER_BYTES: Final = 128 * 1024
"""The ID token arrives twice, in a header and in cookies, and it can list hundreds of groups."""


def main() -> int:
    """Serve until the process is stopped. Return 1 if the settings are invalid."""
    logging.basicConfig(
        level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s"
    )
    for name in ("httpx", "urllib3"):  # they would log each refresh
        logging.getLogger(name).setLevel(logging.ERROR)
    try:
        settings = read_settings(os.environ)
        app = build_app(settings)
    except KNOWN_ERRORS as error:
        sys.stderr.write(f"{format_error(error)}\n")
        return 1
    # uvicorn raises the signal again after a graceful shutdown, which is not a failure.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    tune_process()
    config = uvicorn.Config(
        _add_health(app),
        log_config=None,
        access_log=False,  # the front logs each request with its user
        server_header=False,
        proxy_headers=False,
        lifespan="off",
        ws="none",
        h11_max_incomplete_event_size=_MAX_HEADER_BYTES,
        timeout_graceful_shutdown=_SHUTDOWN_SECONDS,
    )
    try:
        listener = listen(settings.bind, settings.port)
    except OSError as error:
        sys.stderr.write(f"cannot listen on {settings.bind}, port {settings.port}: {error}\n")
        return 1
    server = uvicorn.Server(config)
    with suppress(KeyboardInterrupt):
        server.run([listener])
    return 0 if server.started else 1


def build_app(settings: Settings) -> ASGIApp:
    """Return the console for a Pod."""
    backends = Backends(
        namespaces=frozenset(settings.backend_namespaces),
        ledger=settings.ledger,
        ledger_token_file=settings.ledger_token_file,
        registry=find_user_registry(),
        feature_stores={settings.namespace: settings.feature_store},
    )
    sessions = PodSessions(settings.account, settings.namespace, settings.namespaces, backends)
    links = Links(
        mlflow=settings.mlflow_link, kubeflow=settings.kubeflow_link, namespaces=backends.namespaces
    )
    if impersonation := settings.impersonation:
        return create_app(ImpersonatingLogin(settings, sessions, impersonation), links)
    return create_app(FrontLogin(settings, sessions), links)


def _add_health(app: ASGIApp) -> ASGIApp:
    """Respond to probes on any host. An outage of another service must not restart the Pod."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        chosen = PlainTextResponse("ok") if scope["path"] == HEALTH_PATH else app
        await chosen(scope, receive, send)

    return serve


if __name__ == "__main__":
    sys.exit(main())
