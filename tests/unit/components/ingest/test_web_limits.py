"""Deep and oversized JSON from an API is refused."""

import json
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.open_source import read_source
from sluice_components.project.source import Source


@pytest.fixture
def read(tmp_path):
    """Serve the test's folder, and return a function that reads `id` from its file `first`."""
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        source = Source(path=f"http://127.0.0.1:{server.server_port}/first")
        yield partial(read_source, "", source, ["id"])
        server.shutdown()
        thread.join()


@pytest.mark.parametrize(
    ("reply", "code"),
    [
        ('{"rows":' * 50_000 + "[]" + "}" * 50_000, "NestingTooDeep"),
        (json.dumps([{f"key{number}": 1} for number in range(6000)]), "TooManyColumns"),
        ('{"rows": [{"id": ' + "4" * 4500 + '}], "next": "/second"}', "InvalidJson"),
    ],
    ids=["deep", "keys", "digits"],
)
def test_an_unbounded_reply_is_refused(tmp_path, read, reply, code):
    (tmp_path / "first").write_text(reply)

    with pytest.raises(SourceError, match=r"127\.0\.0\.1") as raised:
        read()

    assert raised.value.code == code
