"""How the scorer addresses a revision in a cluster, and reads responses other than results."""

import json
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from sluice_streams.scoring.batch import MAX_BODY_BYTES, ModelClient, ModelUnavailableError
from sluice_streams.scoring.records import Record
from sluice_streams.settings import Settings


class Mesh(BaseHTTPRequestHandler):
    """Responds with the status and body that the first record names."""

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.seen = self.path, self.headers["seldon-model"], len(body["records"])
        status, document = body["records"][0]["respond"]
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())


@pytest.fixture(scope="module")
def mesh():
    with HTTPServer(("127.0.0.1", 0), Mesh) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/"
        with closing(ModelClient(Settings(stream_deployment="loans", stream_model_url=url))) as one:
            yield server, one
        server.shutdown()


@pytest.mark.parametrize(
    ("respond", "code", "is_suspect"),
    [
        ((404, "no route"), "ModelUnavailable", False),
        ((502, "server gone"), "ModelUnavailable", True),
        ((503, "no healthy upstream"), "ModelUnavailable", True),
        ((422, {"error": "age: is missing"}), "ModelServerTooOld", False),
        ((207, {"revision": "loans-2"}), "ModelUnavailable", False),
        ((207, {"code": "StoreUnavailable", "error": "down"}), "StoreUnavailable", False),
        ((207, {"code": "ModelTimeout", "error": "slow"}), "ModelTimeout", True),
    ],
)
def test_only_timeouts_and_crashes_can_be_blamed_on_a_record(mesh, respond, code, is_suspect):
    server, client = mesh
    first = Record(None, "a", json.dumps({"respond": respond}).encode())
    large = Record(None, "b", b" " * MAX_BODY_BYTES + b"{}")

    with pytest.raises(ModelUnavailableError) as raised:
        client.score("loans-1", [first, large])

    assert (raised.value.code, raised.value.is_suspect) == (code, is_suspect)
    assert server.seen == ("/v2/models/loans-1/infer", "loans-1", 1)
