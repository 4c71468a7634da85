"""The labelling page, served on loopback.

Its URL contains a secret, so that other websites and other users of the machine cannot read rows or
submit labels.
"""

import re
import secrets
import threading
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Final
from urllib.parse import parse_qs

from jinja2 import Environment, PackageLoader
from sluice_core.text import format_count
from sluice_ledger.errors import LedgerError
from typing_extensions import override

from sluice.services.review.queue import format_inputs
from sluice.services.review.session import LabellingSession

_HOST: Final = re.compile(r"(127\.0\.0\.1|localhost)(:[0-9]+)?")
"""Any port is allowed, because it may be forwarded."""
_PATH: Final = re.compile(r"/([\w-]+)/([0-9]{1,9})", re.ASCII)
_LENGTH: Final = re.compile(r"[0-9]{1,5}")
_TEMPLATES: Final = Environment(
    loader=PackageLoader("sluice.services.review", "."), autoescape=True
)


class PageServer(ThreadingHTTPServer):
    """Serves one session."""

    def __init__(self, session: LabellingSession, port: int) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.session = session
        self.lock = threading.Lock()
        self.secret = secrets.token_urlsafe(16)
        self.url = f"http://127.0.0.1:{self.server_port}/{self.secret}/0"


def serve_page(session: LabellingSession, port: int, show: Callable[[str], None]) -> None:
    """Serve the labelling page until the user interrupts. `show` receives its URL and a summary.

    Raises:
        LedgerError: The port is in use.
    """
    try:
        server = PageServer(session, port)
    except OSError as error:
        raise LedgerError(
            f"--port {port}: {error.strerror}; omit --port to use a free port", code="PortTaken"
        ) from None
    with server, suppress(KeyboardInterrupt):
        show(
            f"{format_count(len(session.rows), 'row')} to label; open {server.url} (press Ctrl-C to"
            " stop)"
        )
        server.serve_forever()
    show(f"{format_count(len(session.given), 'label')} submitted")


class _Handler(BaseHTTPRequestHandler):
    server: PageServer
    timeout = 30

    def do_GET(self) -> None:
        if (number := self._authorize()) is not None:
            self._send_page(number)

    def do_POST(self) -> None:
        if (number := self._authorize()) is None:
            return
        length = self.headers.get("content-length", "")
        if not _LENGTH.fullmatch(length):
            self.send_error(HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
            return
        form = parse_qs(self.rfile.read(int(length)).decode(errors="replace"))
        try:
            with self.server.lock:
                self.server.session.label(number, form.get("label", [""])[0])
        except LedgerError as error:
            self._send_page(number, f"Not saved: {error}")
            return
        self.send_response(HTTPStatus.SEE_OTHER)
        self.send_header("location", str(number + 1))
        self.end_headers()

    @override
    def log_message(self, format: str, *args: Any) -> None:
        """Suppress the access log, which would print a line per key press."""

    def _authorize(self) -> int | None:
        """Return the requested row number, or reject the request and return None."""
        host, path = self.headers.get("host", ""), _PATH.fullmatch(self.path)
        is_ours = _HOST.fullmatch(host) and self.headers.get("origin") in {None, f"http://{host}"}
        if is_ours and path and secrets.compare_digest(path[1], self.server.secret):
            return int(path[2])
        self.send_error(HTTPStatus.FORBIDDEN, "Open the URL that `sluice review label` printed")
        return None

    def _send_page(self, number: int, error: str = "") -> None:
        session, nonce = self.server.session, secrets.token_urlsafe(16)
        row, contract = None, None
        with self.server.lock:
            try:
                row = session.find_row(number)
                contract = session.queue.find_contract(row) if row else None
            except LedgerError as failure:
                error = error or str(failure)
        page = _TEMPLATES.get_template("page.html.jinja").render(
            session=session,
            number=number,
            row=row,
            inputs=format_inputs(row) if row else {},
            contract=contract,
            error=error,
            hint=self.server.session.queue.explain_empty(),
            nonce=nonce,
        )
        self.send_response(HTTPStatus.UNPROCESSABLE_ENTITY if error else HTTPStatus.OK)
        self.send_header("content-type", "text/html; charset=utf-8")
        self.send_header("cache-control", "no-store")
        self.send_header(
            "content-security-policy",
            f"default-src 'nonce-{nonce}'; form-action 'self'; frame-ancestors 'none'",
        )
        self.end_headers()
        self.wfile.write(page.encode(errors="replace"))
