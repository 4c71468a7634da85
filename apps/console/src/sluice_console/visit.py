"""What a screen needs from a request: the user's rights, the submitted form, and the templates."""

import secrets
import time
from collections.abc import Callable, Hashable
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from functools import cached_property
from http import HTTPStatus
from threading import Lock, Thread
from typing import Annotated, Any, Final, Literal
from urllib.parse import parse_qsl, quote, unquote

from fastapi import Depends, Request
from sluice.services.installation.access import Access, Right
from sluice.services.installation.target import Target
from sluice.services.messages.notices import Listener, listen, warn
from starlette.concurrency import run_in_threadpool
from starlette.responses import RedirectResponse, Response

from sluice_console.links import Links
from sluice_console.login import Login, is_equal
from sluice_console.problems import Backend, Problem, RefusalError, Result, try_backend
from sluice_console.rendering import render_page

Tone = Literal["good", "bad", "warn", "plain"]
MAX_FORM_BYTES: Final = 64 * 1024
_MAX_NOTICE_BYTES: Final = 1200
"""Percent-encoded, this many bytes still fit in a cookie."""

WAIT_SECONDS: Final = 1.5
"""How long after the start of a read a page waits for it."""
KEEP_SECONDS: Final = 30.0
"""How long a result is kept for a page that has not been shown completely."""


class _Read:
    def __init__(self, backend: Backend, call: Callable[[], object]) -> None:
        self.began, self.expires = time.monotonic(), float("inf")
        self.result: Future[Any] = Future()
        self.warnings: list[str] = []
        # Unlike a pool's thread, a daemon does not keep the process from exiting.
        Thread(target=self._run, args=(backend, call), name=f"read {backend}", daemon=True).start()

    def _run(self, backend: Backend, call: Callable[[], object]) -> None:
        try:
            with listen(Listener(warn=self.warnings.append)):
                self.result.set_result(try_backend(backend, call))
        except Exception as error:  # noqa: BLE001 - raised again in the page's thread
            self.result.set_exception(error)
        finally:
            self.expires = time.monotonic() + KEEP_SECONDS


_reads: Final[dict[tuple[Hashable, Backend, bool], _Read]] = {}
_lock: Final = Lock()


class PageReads:
    """The reads of one request. Check the user's rights first, and read each service only once.

    Reads run in the background, so that a slow service does not delay a page. A read that takes too
    long continues, and the next refresh of the same page shows its result.

    Args:
        page: Identifies the user and the address. Requests for the same page share their reads.
    """

    def __init__(self, page: Hashable) -> None:
        self._page = page
        self.is_waiting = False

    def read(self, backend: Backend, call: Callable[[], Result]) -> Result | Problem:
        """Return the result or the error of a call, or a problem if the call is still running."""
        # A call may depend on an earlier one, so it is repeated once the earlier result arrives.
        key, now = (self._page, backend, self.is_waiting), time.monotonic()
        with _lock:
            for old in [other for other, one in _reads.items() if one.expires < now]:
                del _reads[old]
            read = _reads[key] = _reads.get(key) or _Read(backend, call)
        if not wait([read.result], max(0, read.began + WAIT_SECONDS - now)).done:
            self.is_waiting = True
            return Problem(HTTPStatus.ACCEPTED, f"The {backend} has not responded yet.")
        for text in read.warnings:
            warn(text)
        result: Result | Problem = read.result.result()
        return result

    def finish(self) -> None:
        """Discard the results if the page is complete, so that its next request reads again."""
        if not self.is_waiting:
            with _lock:
                for key in [key for key in _reads if key[0] == self._page]:
                    del _reads[key]


@dataclass(frozen=True, kw_only=True)
class Visit:
    """One authenticated request. For a POST, the CSRF token has been checked."""

    request: Request
    login: Login
    access: Access
    csrf_token: str
    form: dict[str, str] = field(default_factory=dict)

    @property
    def links(self) -> Links:
        """The links to MLflow and Kubeflow Pipelines."""
        links: Links = self.request.app.state.links
        return links.select(self.request.path_params.get("namespace", ""))

    @cached_property
    def reads(self) -> PageReads:
        """The page's reads from the ledger, the model registry and the online store."""
        request = self.request
        return PageReads((self.access.user, self.csrf_token, request.method, str(request.url)))

    def require(self, right: Right, namespace: str, name: str = "") -> Target:
        """Return the installation of a namespace, with the user's credentials.

        Raises:
            RefusalError: The user lacks the right there.
        """
        if denial := self.access.find_denial(right, namespace, name):
            raise RefusalError(HTTPStatus.FORBIDDEN, denial)
        return self.access.select(namespace)

    def render(
        self, template: str, *, status: HTTPStatus = HTTPStatus.OK, **context: Any
    ) -> Response:
        """Render a page, with the notice that a previous action left."""
        is_refresh = _is_refresh(self.request)
        stored = "" if is_refresh else self.request.cookies.get(self._name_cookie("notice"), "")
        tone, _, text = unquote(stored).partition(" ")
        notice = (tone, text) if tone in {"good", "bad", "warn", "plain"} else None
        common = {"visit": self, "user": self.access.user, "notice": notice}
        common["is_waiting"] = self.reads.is_waiting
        self.reads.finish()
        response = render_page(self.request, template, status, context | common)
        if self.reads.is_waiting:
            response.headers["retry-after"] = "1"
        if self.request.cookies.get(self._name_cookie("csrf")) != self.csrf_token:
            self._set_cookie(response, "csrf", self.csrf_token, None)
        if stored:
            self._set_cookie(response, "notice", "", 0)
        return response

    def redirect(self, address: str, tone: Tone = "plain", notice: str = "") -> Response:
        """Respond to a form with another page, which shows the notice once."""
        response = RedirectResponse(address, HTTPStatus.SEE_OTHER)
        if notice:
            text = f"{tone} {notice}".encode(errors="replace")
            cut = text if len(text) <= _MAX_NOTICE_BYTES else text[:_MAX_NOTICE_BYTES] + b"..."
            self._set_cookie(response, "notice", quote(cut, safe=""), 60)
        return response

    def _name_cookie(self, name: str) -> str:
        return self.login.cookie_prefix + name

    def _set_cookie(self, response: Response, name: str, value: str, seconds: int | None) -> None:
        is_secure = self.login.cookie_prefix.startswith("__Host-")
        response.set_cookie(
            self._name_cookie(name), value, seconds, secure=is_secure, httponly=True
        )


async def open_visit(request: Request) -> Visit:
    """Authenticate a request, and read its form.

    Raises:
        RefusalError: The user is not logged in, or the form is not from the console.
    """
    login: Login = request.app.state.login
    access = await run_in_threadpool(login.identify, request)
    access.share_lists(request.app.state.lists, is_refresh=_is_refresh(request))
    token = request.cookies.get(f"{login.cookie_prefix}csrf") or secrets.token_urlsafe(24)
    form = await _read_form(request) if request.method == "POST" else {}
    if request.method == "POST" and not is_equal(form.pop("csrf", ""), token):
        raise RefusalError(
            HTTPStatus.FORBIDDEN,
            "The form has expired, so nothing was changed. Reload the page and try again.",
        )
    return Visit(request=request, login=login, access=access, csrf_token=token, form=form)


def _is_refresh(request: Request) -> bool:
    return "sluice-refresh" in request.headers


async def _read_form(request: Request) -> dict[str, str]:
    body = b""
    async for block in request.stream():
        body += block
        if len(body) > MAX_FORM_BYTES:
            raise RefusalError(
                HTTPStatus(413), f"The form exceeds {MAX_FORM_BYTES // 1024} KiB. Shorten the text."
            )
    pairs = parse_qsl(body.decode(errors="replace"), keep_blank_values=True)
    return {name: value.replace("\r\n", "\n") for name, value in pairs}


CurrentVisit = Annotated[Visit, Depends(open_visit)]
"""The type of the first parameter of every screen."""
