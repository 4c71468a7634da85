import socket

import httpx
import pytest
from sluice.errors import InvalidInputError
from sluice.services.installation.target import Target
from sluice_console.server import serve_console
from support.console.client import Html, open_console


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with open_console(Target(home=tmp_path_factory.mktemp("console") / "state")) as client:
        yield client


@pytest.mark.parametrize("query", ["", "?token=", "?token=guess", "?token=é"])
def test_a_request_without_the_secret_is_not_logged_in(console, query):
    headers = {"x-forwarded-user": "admin", "x-remote-user": "admin"}
    response = httpx.get(f"{console.base_url}/{query}", headers=headers, trust_env=False)
    assert response.status_code == 401
    assert "sluice console" in Html(response)["cause"]
    assert not response.cookies


def test_the_secret_is_exchanged_for_a_cookie_that_scripts_cannot_read(tmp_path):
    with serve_console(Target(home=tmp_path), 0) as address:
        response = httpx.get(address.replace("/?", "/audit?kind=a&"), trust_env=False)
    assert response.headers["location"].endswith("/audit?kind=a")
    cookie = response.headers["set-cookie"]
    assert "HttpOnly" in cookie
    assert "SameSite=lax" in cookie
    assert address.partition("token=")[2] not in cookie


@pytest.mark.parametrize(
    "headers",
    [
        {"host": "rebound.example"},
        {"host": "127.0.0.1.rebound.example"},
        {"origin": "http://other.example"},
        {"origin": "http://127.0.0.1:1"},
        {"origin": "null"},
    ],
)
def test_a_foreign_host_or_origin_is_refused(console, headers):
    assert console.get("/", headers=headers).status_code == 403


@pytest.mark.parametrize("path", ["/", "/missing", "/static/console.js"])
def test_every_response_forbids_inline_scripts_and_frames(console, path):
    policy = console.get(path).headers["content-security-policy"]
    assert "default-src 'none'" in policy
    assert "frame-ancestors 'none'" in policy
    assert "unsafe" not in policy


def test_an_unchanged_page_is_not_sent_again(console):
    tag = console.get("/").headers["etag"]
    assert console.get("/", headers={"if-none-match": tag}).status_code == 304


def test_the_only_script_is_small(console):
    assert console.get("/").text.count("<script") == 1
    assert len(console.get("/static/console.js").content) < 150_000


def test_a_requested_port_that_is_in_use_is_reported(tmp_path):
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(InvalidInputError) as raised,
    ):
        serve_console(Target(home=tmp_path), taken.getsockname()[1]).__enter__()
    assert raised.value.code == "PortTaken"
