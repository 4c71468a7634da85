"""Uploaded sources: a run in a cluster reads exactly the files that are on this machine."""

import pytest
from sluice.services.installation.cluster.sources import find_local_sources, upload_unchanged
from sluice_components.errors import ProjectError, SourceError
from sluice_components.ingest.source_file import find_files, join_address
from sluice_components.project.load import load_project
from support.data.training_projects import write_tumour_project
from support.messages import raises
from support.servers.object_store import object_store

ROOT = "s3://raw/sources"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with object_store(tmp_path_factory.mktemp("store")) as running:
        (running.root / "raw").mkdir()
        yield running


@pytest.fixture
def store(server, monkeypatch):
    for name, value in {**server.environment, "AWS_EC2_METADATA_DISABLED": "true"}.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def find(tmp_path):
    """Return the local sources of a project in tmp_path/project that has the given path."""
    folder = tmp_path / "project"
    project = load_project(write_tumour_project(folder))
    names = ("project/parts/a.csv", "project/parts/b c.csv", "data/a.csv", "data/b.txt")
    for name in (*names, "data/day=1/a.csv"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"name\n{tmp_path / name}\n")

    def find_sources(path):
        source = project.source.model_copy(update={"path": path.format(root=tmp_path)})
        return find_local_sources(project.model_copy(update={"source": source}), folder)

    return find_sources


def upload(sources):
    base = sources.locate(ROOT)
    for file, uri in sources.find_missing(base):
        upload_unchanged(file, uri)
    return base


def read(address):
    contents = []
    for file in find_files(address):
        with file.open() as content:
            contents.append(content.read())
    return contents


@pytest.mark.slow
@pytest.mark.parametrize(
    "path",
    [
        "parts",
        "./parts/",
        "parts/*.csv",
        "parts/b c.csv",
        "../data/a.csv",
        "../data",
        "../data/*/*.csv",
        "{root}/data/*.csv",
    ],
)
def test_the_uploaded_project_reads_the_same_files(store, find, tmp_path, path):
    remote = join_address(upload(find(path)), path.format(root=tmp_path))
    assert read(remote) == read(join_address(tmp_path / "project", path.format(root=tmp_path)))


def test_unchanged_files_are_not_uploaded_again(store, find):
    base = upload(find("parts"))
    assert find("parts").locate(ROOT) == base
    assert list(find("parts").find_missing(base)) == []


def test_a_deleted_file_is_not_read_from_an_earlier_upload(store, find, tmp_path):
    upload(find("parts"))
    (tmp_path / "project/parts/a.csv").unlink()
    assert len(read(f"{upload(find('parts'))}/parts")) == 1


def test_other_content_of_the_same_size_gets_another_folder(find, tmp_path):
    before, file = find("parts").locate(ROOT), tmp_path / "project/parts/a.csv"
    file.write_text(file.read_text().replace("name", "Name"))
    assert find("parts").locate(ROOT) != before


def test_a_file_that_changes_after_its_digest_is_not_uploaded(find, tmp_path):
    (file,) = find("parts/a.csv").files.values()
    (tmp_path / "project/parts/a.csv").write_text("more\n")
    with raises(SourceError, "IncompleteFile", "a.csv"):
        upload_unchanged(file, f"{ROOT}/a.csv")


def test_a_file_that_changes_during_its_upload_is_reported(find, tmp_path, monkeypatch):
    (file,) = find("parts/a.csv").files.values()
    path = tmp_path / "project/parts/a.csv"
    monkeypatch.setattr(
        "sluice.services.installation.cluster.sources.upload_file", lambda *_: path.write_text("x")
    )
    with raises(SourceError, "IncompleteFile", "a.csv"):
        upload_unchanged(file, f"{ROOT}/a.csv")


def test_a_remote_source_is_not_uploaded(find):
    assert find("s3://lake/rows.csv").files == {}


def test_a_missing_file_is_reported(find):
    with raises(SourceError, "FileNotFound", "gone.csv"):
        find("gone.csv")


def test_a_local_database_is_rejected(find):
    with raises(ProjectError, "LocalPathInCluster", "shop.db"):
        find("sqlite:///shop.db")


def test_local_table_with_versions_is_not_uploaded(find, tmp_path):
    (tmp_path / "project/orders/_delta_log").mkdir(parents=True)
    with raises(ProjectError, "LocalPathInCluster", "orders", "object store"):
        find("orders")
