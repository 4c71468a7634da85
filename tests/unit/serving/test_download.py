"""The init container of the Kubernetes backend, against a real S3 server."""

import json
from pathlib import Path

import pytest
from sluice_package.manifest import read_manifest
from sluice_serving.download import (
    DownloadError,
    download_package,
    main,
    read_credentials,
    write_settings,
)
from support.local.world import region_package
from support.servers.object_store import KEY, SECRET, object_store

CONTRACT = "sluice/schema.json"
pytestmark = pytest.mark.integration
FILES = {"manifest.json": b"{}", "code/ü b+c.py": b"x", "empty": b""}


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with object_store(tmp_path_factory.mktemp("store")) as running:
        for name, content in FILES.items():
            running.put("models", f"churn/1/{name}", content)
        running.put("models", "churn/10/other", b"")
        yield running


def mount(folder, files):
    (folder / "keys" / "..data").mkdir(parents=True)
    for name, text in files.items():
        (folder / "keys" / name).write_text(f"{text}\n")
    return read_credentials(folder / "keys")


@pytest.mark.parametrize("uri", ["s3://models/churn/1", "s3://models/churn/1/"])
def test_exactly_the_files_of_the_package_are_downloaded(store, tmp_path, uri):
    (package := tmp_path / "package").mkdir()
    (package / "interrupted").touch()
    download_package(uri, package, mount(tmp_path, store.environment))
    files = (one for one in package.rglob("*") if one.is_file())
    assert {str(one.relative_to(package)): one.read_bytes() for one in files} == FILES


def test_a_secret_for_seldon_works_too(store, tmp_path):
    parameters = {"access_key_id": KEY, "secret_access_key": SECRET, "endpoint": store.endpoint}
    remote = json.dumps({"type": "s3", "name": "s3", "parameters": parameters})
    download_package("s3://models/churn/1", tmp_path / "package", mount(tmp_path, {"s3": remote}))
    assert (tmp_path / "package" / "manifest.json").exists()


@pytest.mark.parametrize(
    ("uri", "secret", "cause"),
    [
        ("s3://models/churn", SECRET, "not a Sluice package"),
        ("s3://absent/churn", SECRET, "NoSuchBucket"),
        ("s3://models/churn/1", "wrong", "Signature"),
    ],
)
def test_a_failure_names_the_uri_and_the_cause(store, tmp_path, uri, secret, cause):
    options = mount(tmp_path, store.environment | {"AWS_SECRET_ACCESS_KEY": secret})
    with pytest.raises(DownloadError, match=f"{uri}: .*{cause}"):
        download_package(uri, tmp_path / "package", options)


@pytest.mark.parametrize(
    ("parameters", "options"),
    [
        ("{endpoint: s3.example}", {"endpoint_url": "https://s3.example"}),
        ("{provider: AWS, env_auth: true}", {}),
    ],
)
def test_the_short_forms_of_rclone_are_accepted(tmp_path, parameters, options):
    assert mount(tmp_path, {"s3": f"parameters: {parameters}"}) == options


@pytest.fixture
def package(store, tmp_path, monkeypatch):
    """Provide a stored package, which `main` downloads for a revision without a digest."""
    region_package(folder := tmp_path / "source", knows_rare=True)
    for file in filter(Path.is_file, folder.rglob("*")):
        store.put("models", f"real/{file.relative_to(folder)}", file.read_bytes())
    mount(tmp_path, store.environment)
    options = [f"--{name}=a" for name in ("deployment", "revision", "ledger")]
    options += ["--digest=", "--uri=s3://models/real", f"--credentials={tmp_path / 'keys'}"]
    monkeypatch.setattr("sys.argv", ["download", str(tmp_path), *options])
    return read_manifest(folder)


def test_only_the_pinned_package_is_accepted(package, tmp_path, monkeypatch):
    monkeypatch.setenv("SLUICE_PINS", json.dumps({"a": (other := f"sha256:{'a' * 64}")}))
    with pytest.raises(SystemExit, match=f"^error: .*{other} was expected"):
        main()
    monkeypatch.setenv("SLUICE_PINS", json.dumps({"a": package.digest, "b": other}))
    main()
    written = json.loads((tmp_path / "model-settings.json").read_text())
    assert written["parameters"]["extra"]["digest"] == package.digest


def test_a_package_that_changed_during_the_download_is_downloaded_again(package, store, tmp_path):
    store.put("models", f"real/{CONTRACT}", b"{}")
    with pytest.raises(SystemExit, match=f"^error: .*{CONTRACT}"):
        main()
    store.put(
        "models", f"real/{CONTRACT}", content := (tmp_path / "source" / CONTRACT).read_bytes()
    )
    main()
    assert (tmp_path / "package" / CONTRACT).read_bytes() == content


@pytest.mark.usefixtures("package")
def test_after_a_reboot_the_package_is_not_downloaded_again(tmp_path):
    main()
    (tmp_path / "keys" / "AWS_SECRET_ACCESS_KEY").write_text("revoked")
    main()
    assert (tmp_path / "package" / "manifest.json").exists()


def test_a_missing_secret_is_named(tmp_path):
    with pytest.raises(DownloadError, match="the Secret keys does not exist"):
        mount(tmp_path, {})


def test_a_package_can_tune_its_server_but_not_change_what_it_records(tmp_path):
    own = {"parameters": {"extra": {"timeout_seconds": 3, "mirrored": True, "ledger": ""}}}
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "model-settings.json").write_text(json.dumps(own))
    write_settings(tmp_path, given := {"deployment": "a", "revision": "a-1", "ledger": "http://l"})
    written = json.loads((tmp_path / "model-settings.json").read_text())
    assert written["parameters"]["extra"] == given | {"timeout_seconds": 3}


@pytest.mark.parametrize(
    "remote",
    [
        "parameters: {endpoint: old.example, access_key_id: hidden, endpoint: new.example}",
        "parameters: {access_key_id: hidden}\nparameters: {endpoint: new.example}",
    ],
)
def test_a_repeated_key_in_a_remote_is_refused_without_quoting_a_value(tmp_path, remote):
    with pytest.raises(
        DownloadError, match=r"keys repeats the key '(endpoint|parameters)'"
    ) as found:
        mount(tmp_path, {"s3": remote})
    assert "hidden" not in str(found.value)
