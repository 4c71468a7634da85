"""The service's endpoints for labels, events and logs, without the `server` extra."""

import json
import logging
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from email.message import Message
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, TypeAlias
from urllib.parse import parse_qs

from typing_extensions import override

from sluice_ledger.api_types import ANSWERED_ONLY, EVENTS, LABELS, LOGS
from sluice_ledger.base import DatabaseLedger
from sluice_ledger.errors import StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.server.errors import RETRY_SECONDS, HttpError
from sluice_ledger.server.logs import store_logs
from sluice_ledger.server.request_body import (
    BODY_BYTES,
    BODY_SECONDS,
    RECORD_TYPES,
    check_length,
    describe_result,
    parse_body,
)

Authorize: TypeAlias = Callable[[Message], None]
"""Receives the headers of a request, and raises `HttpError` to reject it."""
STOP_POLL_SECONDS = 0.5
_RECORD_TYPES = {one.path: one for one in RECORD_TYPES if one.path in {LABELS, EVENTS}}
logger = logging.getLogger(__name__)


@contextmanager
def serve_labels(ledger: Ledger, authorize: Authorize) -> Iterator[int]:
    """Serve on a free loopback port for the duration of the block, and yield the port."""
    with _Server(ledger, authorize) as server:
        threading.Thread(
            target=server.serve_forever, args=(STOP_POLL_SECONDS,), name="labels", daemon=True
        ).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


class _Server(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = socket.SOMAXCONN

    def __init__(self, ledger: Ledger, authorize: Authorize) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.ledger, self.authorize = ledger, authorize


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    timeout = BODY_SECONDS

    @override
    def handle(self) -> None:
        """Handle the requests of a connection, which the client may close at any time."""
        with suppress(ConnectionError):
            super().handle()

    @override
    def log_message(self, format: str, *args: Any) -> None:
        logger.debug(format, *args)

    def do_POST(self) -> None:
        try:
            document = self._store_records()
        except HttpError as error:
            self._reject(error)
        except StoreError as error:
            logger.warning("Could not store labels or events: %s", error)
            self._reject(HttpError(503, str(error), RETRY_SECONDS, code=error.code))
        else:
            status = HTTPStatus.UNPROCESSABLE_ENTITY if document["refused"] else HTTPStatus.OK
            self._respond(status, document, {})

    do_GET = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = do_POST  # noqa: N815 - names of the base class

    def _store_records(self) -> dict[str, Any]:
        path, _, query = self.path.partition("?")
        is_known = path in _RECORD_TYPES or path == LOGS
        if self.command != "POST" or not is_known:
            status = HTTPStatus.METHOD_NOT_ALLOWED if is_known else HTTPStatus.NOT_FOUND
            raise HttpError(
                status,
                f"{self.command} {path}: {status.phrase}; use POST {LABELS} or POST {EVENTS}",
                code=status.phrase.replace(" ", ""),
            )
        self.server.authorize(self.headers)
        body = self.rfile.read(check_length(self.headers.get("content-length", ""), BODY_BYTES))
        if path == LOGS:
            ledger = self.server.ledger
            assert isinstance(ledger, DatabaseLedger)
            name, version = (
                parse_qs(query).get(one, [""])[-1] for one in ("deployment", "version")
            )
            return store_logs(ledger, lambda batch: ledger.append([batch])[0], name, version, body)
        parsed = parse_body(_RECORD_TYPES[path], self.headers.get("content-type", ""), body)
        if path == EVENTS:
            result = self.server.ledger.take_events(parsed.batch.events)
        else:
            answered_only = parse_qs(query).get(ANSWERED_ONLY, [""])[-1] == "true"
            result = self.server.ledger.take_labels(
                parsed.batch.labels, answered_only=answered_only
            )
        return describe_result(result, parsed.all_refused(result.refused))

    def _reject(self, error: HttpError) -> None:
        """Respond, then discard the unread body. Closing earlier would reset the connection."""
        document = {"error": error.error, "code": error.code}
        self._respond(error.status, document, error.headers | {"connection": "close"})
        with suppress(OSError):
            self.connection.shutdown(socket.SHUT_WR)
            while self.rfile.read(1 << 16):
                pass

    def _respond(self, status: int, document: object, headers: Mapping[str, str]) -> None:
        body = json.dumps(document).encode()
        self.send_response_only(status)
        standard = {"content-type": "application/json", "content-length": str(len(body))}
        for name, value in {**standard, **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)
