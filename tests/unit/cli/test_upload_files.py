"""`sluice pipeline upload FILE`, which needs no project."""

import pytest
from support.cli.forwarded_installation import NAMESPACE, ForwardedInstallation, build_objects
from support.kube.forwarding_api import forwarding_api
from support.servers.object_store import object_store


@pytest.mark.slow
def test_named_files_are_uploaded_to_one_folder_without_a_project(tmp_path, monkeypatch):
    # If the command misses the cluster's store, it must fail on loopback instead of reaching AWS.
    (tmp_path / "aws.ini").write_text("[default]\nendpoint_url = http://127.0.0.1:1\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "aws.ini"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in ("api", "store", "raw"):
        (tmp_path / name).mkdir()
    files = {"edited.yaml": "name: shop\n", "raw/my table.csv": "a,b\n1,2\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    with forwarding_api(tmp_path / "api") as api, object_store(tmp_path / "store") as store:
        (store.root / "mlflow").mkdir()
        cluster = ForwardedInstallation(api=api, folder=tmp_path)
        cluster.install(build_objects())
        cluster.connect("sluice-object-store", store.endpoint)
        data = {"metadata": {"name": "sluice-training"}, "data": {"uploads": "s3://mlflow/sources"}}
        api.add([{"apiVersion": "v1", "kind": "ConfigMap", **data}], NAMESPACE)
        done = cluster.run(f"pipeline upload edited.yaml raw/*.csv -n {NAMESPACE}")
        missing = cluster.run(f"pipeline upload typo.csv -n {NAMESPACE}")
    assert done.returncode == 0, done.stderr
    (folder,) = (store.root / "mlflow" / "sources" / "files").iterdir()
    assert {name: (folder / name).read_text() for name in files} == files
    assert f"s3://mlflow/sources/files/{folder.name}/edited.yaml" in done.stdout
    assert (missing.returncode, "typo.csv" in missing.stderr) == (1, True)
