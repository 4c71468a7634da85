"""Renders the console's templates, and replaces the commands in messages with buttons and tabs."""

import hashlib
import re
from collections.abc import Mapping
from functools import cache
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote, urlencode

from jinja2 import Environment
from sluice.services.rollout_page.offers import COMMANDS
from sluice_ui.environment import load_environment
from sluice_ui.formats import format_prose
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response

from sluice_console.problems import Problem

_BUTTONS: Final = {
    **{f"rollout {key}": f"“{one.label}”" for key, one in COMMANDS.items()},
    "approvals": "the Approval tab",
    "monitor": "the Monitor tab",
    "review": "the Review tab",
}
_COMMAND: Final = re.compile(
    rf"(?P<run>\b[Rr]un )?`sluice (?P<words>{'|'.join(_BUTTONS)})( [a-z0-9][-a-z0-9]*)?`"
)
"""A command with options is kept, because a button may do something else."""
_APPROVAL: Final = re.compile(r"(?:from|with) `sluice approve \S+ --role (\w+)[^`]*`")


def build_link(*parts: object, **query: object) -> str:
    """Return the address of a page. Query parameters that are None or empty are omitted."""
    path = "/" + "/".join(quote(str(part), safe="") for part in parts)
    given = {name: value for name, value in query.items() if value is not None and value != ""}
    return f"{path}?{urlencode(given)}" if given else path


@cache
def load_templates() -> Environment:
    """Return the environment with the console's templates, and those it shares with reports."""
    environment = load_environment("sluice_console", "sluice")
    environment.globals["link"] = build_link
    environment.filters["buttons"] = name_buttons
    environment.filters["prose"] = lambda text: format_prose(name_buttons(text))
    environment.tests["problem"] = lambda value: isinstance(value, Problem)
    return environment


def render_page(
    request: Request, template: str, status: HTTPStatus, context: Mapping[str, Any]
) -> Response:
    """Render a template, or respond with 304 if the browser already shows the same page."""
    text = load_templates().get_template(template).render(context, request=request)
    body = text.encode(errors="replace")
    headers = {"etag": f'"{hashlib.sha256(body).hexdigest()[:32]}"'}
    shown = request.headers.get("if-none-match", "").removeprefix("W/")
    if status is HTTPStatus.OK and shown == headers["etag"]:
        return Response(status_code=HTTPStatus.NOT_MODIFIED, headers=headers)
    return HTMLResponse(body, status, headers)


def render_problem(request: Request, problem: Problem) -> Response:
    """Render the page for an error. It does not depend on any service."""
    context = {"problem": problem, "user": getattr(request.state, "user", ""), "notice": None}
    return render_page(request, "console/problem.html", problem.status, context)


def name_buttons(text: str) -> str:
    """Return a message that names a button or a tab wherever one does the same as a command."""

    def rename(found: re.Match[str]) -> str:
        verb = {"Run ": "Use ", "run ": "use "}.get(found["run"], "")
        return verb + _BUTTONS[found["words"]]

    return _APPROVAL.sub(r"as \1", _COMMAND.sub(rename, str(text)))
