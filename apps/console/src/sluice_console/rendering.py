"""Renders the console's templates."""

import hashlib
from collections.abc import Mapping
from functools import cache
from http import HTTPStatus
from typing import Any
from urllib.parse import quote, urlencode

from jinja2 import Environment
from sluice_ui.environment import load_environment
from sluice_ui.formats import format_prose
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response

from sluice_console.problems import Problem
from sluice_console.wording import name_buttons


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
