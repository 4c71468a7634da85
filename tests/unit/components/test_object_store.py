"""The headers that are sent to an S3-compatible store other than Amazon's."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from sluice_components.ingest.source_file import find_files, upload_file
from sluice_components.object_store import CHECKSUMS, ENDPOINTS


class Store(HTTPServer):
    """A store that accepts every object and records the names of the request headers."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Taker)
        self.headers: set[str] = set()


class Taker(BaseHTTPRequestHandler):
    server: Store

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.server.headers = {name.lower() for name in self.headers}
        self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Suppress logging."""


@pytest.fixture
def store(monkeypatch):
    for name in (*ENDPOINTS, *CHECKSUMS):
        monkeypatch.setenv(name, "")  # so that the variable is restored after the test
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr("boto3.DEFAULT_SESSION", None)  # it would keep this test's credentials
    with Store() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "somebody")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "something")
        yield server
        server.shutdown()


def upload(folder):
    (folder / "loans.csv").write_text("age\n31\n")
    upload_file(find_files(str(folder / "loans.csv"))[0], "s3://data/loans.csv")


@pytest.mark.slow
def test_a_custom_endpoint_gets_no_checksum_headers_by_default(store, tmp_path):
    upload(tmp_path)
    assert "x-amz-date" in store.headers
    assert not {name for name in store.headers if "checksum" in name}


@pytest.mark.slow
def test_checksums_are_sent_when_configured(store, tmp_path, monkeypatch):
    monkeypatch.setenv(CHECKSUMS[0], "when_supported")
    upload(tmp_path)
    assert "x-amz-checksum-crc32" in store.headers
