import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest
from support.data.dvc import install_dvc
from support.servers.object_store import object_store


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with object_store(tmp_path_factory.mktemp("store")) as running:
        yield running


@pytest.fixture
def bucket(store, tmp_path, monkeypatch):
    """An empty folder of the S3 server, and its address."""
    for name, value in {**store.environment, "AWS_EC2_METADATA_DISABLED": "true"}.items():
        monkeypatch.setenv(name, value)
    folder = store.root / "lake" / tmp_path.name
    folder.mkdir(parents=True)
    return folder, f"s3://lake/{tmp_path.name}"


@pytest.fixture
def dvc(monkeypatch, tmp_path_factory):
    monkeypatch.setenv("PATH", str(install_dvc()), prepend=":")
    monkeypatch.setenv("DVC_SITE_CACHE_DIR", str(tmp_path_factory.mktemp("dvc")))


class QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_) -> None:
        """Suppress logging."""


@pytest.fixture
def server(tmp_path):
    with HTTPServer(("127.0.0.1", 0), partial(QuietHandler, directory=tmp_path)) as running:
        threading.Thread(target=running.serve_forever, args=[0.01], daemon=True).start()
        yield tmp_path, f"http://127.0.0.1:{running.server_port}"
        running.shutdown()
