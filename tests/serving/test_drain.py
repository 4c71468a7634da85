"""A server that is stopping loses no request on a connection that is already open."""

import signal
import socket
from contextlib import closing
from http.client import HTTPConnection

import orjson
import pytest
from support.eventually import eventually
from support.models.packages import loan_package
from support.serving.loan_requests import one_loan
from support.serving.process import Server, running

pytestmark = pytest.mark.integration


def is_refused(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def infer(connection):
    headers = {"content-type": "application/json"}
    connection.request("POST", "/v2/models/loans/infer", orjson.dumps(one_loan()), headers)
    with connection.getresponse() as response:
        response.read()
        return response.status, response.getheader("connection")


def test_an_idle_connection_gets_one_more_response_after_the_stop_signal(tmp_path):
    server = Server(
        folder=tmp_path / "server",
        package=tmp_path / "package",
        digest=loan_package(tmp_path / "package"),
        settings={"drain_seconds": 600},
    )
    with running(server), closing(HTTPConnection("127.0.0.1", server.http, timeout=30)) as gateway:
        server.client.close()
        assert infer(gateway) == (200, None)
        server.process.send_signal(signal.SIGTERM)
        eventually(lambda: is_refused(server.http))
        assert infer(gateway) == (200, "close")
        assert server.process.wait(30) == 0
