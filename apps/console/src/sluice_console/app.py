"""Assembles the console's routes, and turns errors into pages."""

from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from importlib.resources import files
from typing import Final

from fastapi import APIRouter, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from sluice.services.installation.access import KeptLists
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice_ui.environment import read_stylesheet
from starlette.exceptions import HTTPException
from starlette.responses import Response
from starlette.types import ASGIApp

from sluice_console.guard import Guard
from sluice_console.links import Links
from sluice_console.login import Login
from sluice_console.problems import Problem, RefusalError, describe_error
from sluice_console.rendering import render_problem
from sluice_console.screens import ROUTERS

_ASSET_TYPES: Final = {"console.js": "text/javascript", "icon.svg": "image/svg+xml"}


def create_app(
    login: Login, links: Links | None = None, routers: Sequence[APIRouter] = ()
) -> ASGIApp:
    """Return the console as an ASGI application, with all screens unless `routers` is given."""
    app = FastAPI(openapi_url=None, redirect_slashes=False)
    app.state.login, app.state.links = login, links or Links()
    app.state.lists = KeptLists()
    app.get("/static/{name}")(_serve_asset)
    for router in routers or ROUTERS:
        app.include_router(router)
    for kind in (RefusalError, HTTPException, RequestValidationError, *KNOWN_ERRORS, Exception):
        app.add_exception_handler(kind, _show_error)

    @app.middleware("http")
    async def start_session(
        request: Request, call_next: Callable[[Request], Awaitable[Response]]
    ) -> Response:
        return login.start_session(request) or await call_next(request)

    return Guard(app, login.find_origin)


async def _serve_asset(name: str) -> Response:
    if name == "sluice.css":
        return Response(read_stylesheet(), media_type="text/css")
    if name not in _ASSET_TYPES:
        raise HTTPException(HTTPStatus.NOT_FOUND)
    content = (files("sluice_console") / "static" / name).read_bytes()
    return Response(content, media_type=_ASSET_TYPES[name])


async def _show_error(request: Request, error: Exception) -> Response:
    if isinstance(error, HTTPException):
        problem = Problem(HTTPStatus(error.status_code), "There is no page at this address.")
    elif isinstance(error, RequestValidationError):
        first = error.errors()[0]
        problem = Problem(HTTPStatus.BAD_REQUEST, f"`{first['loc'][-1]}`: {first['msg']}.")
    elif isinstance(error, (RefusalError, *KNOWN_ERRORS)):
        problem = describe_error(error)
    else:  # the server logs the traceback
        message = "The console failed to build this page. Its log has the details."
        problem = Problem(HTTPStatus.INTERNAL_SERVER_ERROR, message)
    return render_problem(request, problem)
