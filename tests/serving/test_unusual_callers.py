"""Clients that write raw HTTP, or disconnect before the response."""

import asyncio
import gc
import json
import socket
from http.client import HTTPResponse

import pytest
from sluice_serving.scheduler import shield_quietly
from support.models.packages import loan_package
from support.serving.loan_requests import one_loan
from support.serving.process import Server, running

BODY = json.dumps(one_loan()).encode()


@pytest.fixture(scope="module")
def server(host, tmp_path_factory):
    folder = tmp_path_factory.mktemp("callers")
    digest = loan_package(folder / "package")
    with running(
        Server(host=host, folder=folder / "server", package=folder / "package", digest=digest)
    ) as up:
        yield up


def ask(server, rest):
    with socket.create_connection(("127.0.0.1", server.http), timeout=30) as line:
        line.sendall(b"POST /v2/models/loans/infer HTTP/1.1\r\nhost: here\r\n" + rest)
        with HTTPResponse(line) as answer:
            answer.begin()
            return json.load(answer)


@pytest.mark.parametrize("blank", [b" ", b"\t"])
def test_trailing_whitespace_in_a_header_is_not_part_of_the_id(server, blank):
    rest = b"content-length: %d\r\nx-request-id: a%b\r\n\r\n%b" % (len(BODY), blank, BODY)
    assert ask(server, rest)["id"] == "a"


def test_a_trailer_is_not_treated_as_a_header(server):
    chunks = b"%x\r\n%b\r\n0\r\nx-sluice-fallback: error\r\n\r\n" % (len(BODY), BODY)
    assert (
        "fallback" not in ask(server, b"transfer-encoding: chunked\r\n\r\n" + chunks)["parameters"]
    )


@pytest.mark.parametrize(("shield", "is_logged"), [(asyncio.shield, True), (shield_quietly, False)])
def test_a_failure_after_the_client_disconnects_is_not_logged(shield, is_logged, caplog):
    async def fail():
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        raise ValueError("what the caller sent")

    async def leave():
        waiting = asyncio.ensure_future(shield(fail()))
        await asyncio.sleep(0)
        waiting.cancel()
        del waiting
        await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()})

    asyncio.run(leave())
    gc.collect()
    assert ("what the caller sent" in caplog.text) == is_logged
