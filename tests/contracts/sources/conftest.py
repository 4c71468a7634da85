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
