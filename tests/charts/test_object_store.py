"""An object store on a claim of our default size has room for users' own buckets.

Source: SeaweedFS 4.34. Each bucket is a collection, and so is the filer's log. A collection starts
with `master.volume_growth.copy_1` volumes (7 by default), and free space limits the number of
volumes (`MaybeAdjustVolumeMax` in weed/storage/store.go). Without a free volume, a new bucket
accepts no objects.
"""

import os
import shutil
import socket
import subprocess
import sys
from contextlib import closing, suppress
from functools import partial
from types import SimpleNamespace

import boto3
import httpx
import pytest
from botocore.exceptions import ClientError
from sluice_components.errors import RegistrationError, RegistryUnavailableError
from sluice_components.register.publish import PUBLISHER_URL, store_package
from sluice_components.registry import connect
from sluice_core.local.process import Process
from sluice_ledger.archive.policy import POLICY_FILE, ArchivePolicy
from sluice_ledger.batch import digest_user
from sluice_ledger.sqlite.store import SqliteLedger
from support.charts.helm import CHARTS, alone, containers, named, profile, rendered
from support.eventually import eventually
from support.ledger.rows import answered
from support.serving.process import free_ports

GROWTH = "WEED_MASTER_VOLUME_GROWTH_COPY_1"
BUCKETS = 5
"""Our buckets and a few user buckets."""
OF_THE_FILE_SYSTEM = 0.05
"""The share of a disk that is reserved for root."""
MAX_VOLUME_BYTES = 32 << 30
EXPIRY = {"LifecycleConfiguration": {"Rules": [{"Status": "Enabled", "Expiration": {"Days": 1}}]}}
USERS = ("AWS", "READER", "ARTIFACTS", "TRAINING")
UNITS = {"Gi": 1024, "Mi": 1}


def megabytes(size: str) -> float:
    return float(size[:-2]) * UNITS[size[-2:]]


@pytest.mark.parametrize(
    "values",
    [alone("object-store"), *map(profile, ("dev", "kind", "staging"))],
    ids=str,
)
def test_there_is_room_for_user_buckets(values) -> None:
    objects = rendered(values)
    store = named(objects, "StatefulSet", "sluice-object-store")
    claim = named(objects, "PersistentVolumeClaim", "sluice-object-store")
    (weed,) = containers(store["spec"]["template"]["spec"])[-1:]
    (limit,) = (one for one in weed["args"] if one.startswith("-master.volumeSizeLimitMB="))
    growth = next((int(one["value"]) for one in weed.get("env", ()) if one["name"] == GROWTH), 7)
    size = megabytes(claim["spec"]["resources"]["requests"]["storage"])
    volumes = size * (1 - OF_THE_FILE_SYSTEM) // int(limit.partition("=")[2])
    assert volumes >= (1 + BUCKETS) * growth


def list_arguments() -> list[str]:
    store = named(rendered(alone("object-store")), "StatefulSet", "sluice-object-store")
    return containers(store["spec"]["template"]["spec"])[-1]["args"]


def test_a_vacuum_compacts_exactly_the_volumes_with_a_deleted_byte() -> None:
    """SeaweedFS compacts a volume whose share of deleted bytes is at least the threshold."""
    options = dict(one.partition("=")[::2] for one in list_arguments())
    assert options["-s3.iam"] == "false"  # as in the fixture below
    assert 0 < float(options.get("-master.garbageThreshold", 0.3)) <= 1 / MAX_VOLUME_BYTES


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Start a real SeaweedFS with the chart's user list and vacuum threshold."""
    if not (weed := os.environ.get("WEED") or shutil.which("weed")):
        pytest.skip("set WEED to the program of SeaweedFS, which conda-forge has")
    tmp_path = tmp_path_factory.mktemp("weed")
    keys = {f"{one}_{key}": one for one in USERS for key in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY")}
    script, listed = CHARTS / "object-store" / "files" / "users.sh", tmp_path / "users.json"
    variables = os.environ | keys | {"ARTIFACT_BUCKETS": "mlpipeline other"}
    subprocess.run(["sh", script, listed], env=variables, check=True, timeout=60)
    parts = ("s3", "master", "volume", "filer")
    names = [f"-{part}.port{kind}" for part in parts for kind in ("", ".grpc")]
    ports = free_ports(len(names))
    options = "-ip=127.0.0.1 -ip.bind=127.0.0.1 -s3.port.iceberg=0 -master.telemetry=false"
    options += " -master.volumeSizeLimitMB=16 -volume.max=64 -filer -s3 -s3.iam=false"
    command = [weed, "server", f"-dir={tmp_path}", f"-s3.config={listed}", *options.split()]
    command += (f"{name}={port}" for name, port in zip(names, ports, strict=True))
    command += (one for one in list_arguments() if one.startswith("-master.garbageThreshold="))
    url = f"http://127.0.0.1:{ports[0]}"

    def is_up():
        with suppress(httpx.TransportError):
            return httpx.get(f"{url}/status", trust_env=False).is_success

    with closing(Process(command, tmp_path / "log")):
        eventually(is_up, within=90)
        yield SimpleNamespace(url=url, master=f"http://127.0.0.1:{ports[2]}", folder=tmp_path)


@pytest.fixture(scope="module")
def clients(server):
    """Provide a client for each user."""
    connect = partial(boto3.Session(region_name="us-east-1").client, "s3", endpoint_url=server.url)
    return [connect(aws_access_key_id=one, aws_secret_access_key=one) for one in USERS]


def test_after_a_vacuum_the_disk_has_no_erased_byte(server, clients, tmp_path, monkeypatch) -> None:
    admin, person = clients[0], "member-90417"
    variables = {"ENDPOINT_URL": server.url, "ACCESS_KEY_ID": "AWS", "SECRET_ACCESS_KEY": "AWS"}
    for name, value in (variables | {"DEFAULT_REGION": "us-east-1"}).items():
        monkeypatch.setenv(f"AWS_{name}", value)
    admin.create_bucket(Bucket="lake")
    admin.put_object(Bucket="lake", Key="other-days", Body=os.urandom(1 << 20))
    admin.put_object(Bucket="lake", Key="step/rows.csv", Body=f"{person},qznote".encode())
    (tmp_path / POLICY_FILE).write_text(ArchivePolicy(location="s3://lake/a").model_dump_json())

    def search_disk():
        httpx.get(f"{server.master}/vol/vacuum", trust_env=False, timeout=60).raise_for_status()
        contents = [one.read_bytes() for one in server.folder.rglob("*") if one.is_file()]
        return {one for one in traces if any(one in content for content in contents)}

    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.append_predictions(answered(one, subject=digest_user(one)) for one in (person, "b"))
        ledger.flush_archive()
        (file,) = admin.list_objects_v2(Bucket="lake", Prefix="a/date=")["Contents"]
        archived = admin.get_object(Bucket="lake", Key=file["Key"])["Body"].read()
        traces = {person.encode(), b"qznote", archived}
        assert search_disk() == traces
        assert ledger.erase_subjects([person]).counts["archived_predictions"] == 1
    admin.delete_object(Bucket="lake", Key="step/rows.csv")
    eventually(lambda: search_disk() == set(), within=30, every=1)


def test_neither_a_model_server_nor_a_step_can_change_a_package(clients) -> None:
    admin, reader, step, training = clients
    package = {"Bucket": "mlflow", "Key": "artifacts/1/run/artifacts/package/model"}
    output = {"Bucket": "mlpipeline", "Key": "v2/artifacts/model"}
    for one in (package, output):
        admin.create_bucket(Bucket=one["Bucket"])
    admin.put_object(**package, Body=b"judged")
    step.head_bucket(Bucket="mlpipeline")
    step.put_object(**output, Body=b"other")
    assert step.get_object(**output)["Body"].read() == b"other"
    training.put_object(Bucket="mlflow", Key="sources/rows.csv", Body=b"a")
    assert training.get_object(**package)["Body"].read() == b"judged"
    assert step.list_objects_v2(Bucket="mlpipeline")["KeyCount"] == 1

    refused = {
        "put_object": package | {"Body": b"other"},
        "copy_object": package | {"CopySource": output},
        "create_multipart_upload": package,
        "delete_object": package,
        "delete_bucket": {"Bucket": "mlflow"},
        "put_bucket_policy": {"Bucket": "mlflow", "Policy": "{}"},
        "put_bucket_lifecycle_configuration": {"Bucket": "mlflow", **EXPIRY},
    }
    for client in (reader, step, training):
        for operation, arguments in refused.items():
            with pytest.raises(ClientError, match="AccessDenied"):
                getattr(client, operation)(**arguments)
        with suppress(ClientError):  # or it lists the refusal for each key
            client.delete_objects(Bucket="mlflow", Delete={"Objects": [{"Key": package["Key"]}]})
    for alias in ("//package/", "/./package/", "/other/../package/", "\\package/"):
        with suppress(ClientError):
            key = package["Key"].replace("/package/", alias)
            training.put_object(Bucket="mlflow", Key=key, Body=b"other")
    form = training.generate_presigned_post(**package)
    httpx.post(form["url"], data=form["fields"], files={"file": b"other"}, trust_env=False)
    for folder in ("artifacts/1/run/artifacts/package", "artifacts/1/run/", "artifacts/1"):
        with suppress(ClientError):
            training.delete_object(Bucket="mlflow", Key=folder)
    with pytest.raises(ClientError, match="AccessDenied"):
        step.get_object(**package)
    assert reader.list_objects_v2(Bucket="mlflow", Prefix="artifacts/1/")["KeyCount"] == 1
    assert reader.head_object(**package)["ContentLength"] == len(b"judged")
    assert reader.get_object(**package)["Body"].read() == b"judged"


def test_training_cannot_change_the_rules_of_a_bucket_by_naming_a_prefix(clients) -> None:
    """SeaweedFS authorizes a request for a bucket as one for the object in its `prefix`."""
    admin, *_, training = clients
    admin.create_bucket(Bucket="rules")

    def add_prefix(request, **_):
        request.url += "&prefix=sources"

    training.meta.events.register("before-sign.s3.PutBucketLifecycleConfiguration", add_prefix)
    with pytest.raises(ClientError, match="AccessDenied"):
        training.put_bucket_lifecycle_configuration(Bucket="rules", **EXPIRY)


@pytest.fixture
def publisher(clients, tmp_path, monkeypatch):
    """Start the chart's publisher, and give this process the variables of a training Pod."""
    url, (port,) = clients[0].meta.endpoint_url, free_ports(1)
    for name in ("AWS_ENDPOINT_URL", "MLFLOW_S3_ENDPOINT_URL"):
        monkeypatch.setenv(name, url)
    monkeypatch.setenv("AWS_DEFAULT_REGION", "us-east-1")
    monkeypatch.setenv(PUBLISHER_URL, f"http://127.0.0.1:{port}")
    keys = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    for name in keys:
        monkeypatch.setenv(name, "TRAINING")
    script = CHARTS / "mlflow" / "files" / "publisher.py"
    command = ["/usr/bin/env", *(f"{name}=AWS" for name in keys), sys.executable, str(script)]

    def is_up():
        with suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)):
            return True

    with closing(Process([*command, "127.0.0.1", str(port)], tmp_path / "log")) as process:
        eventually(is_up, within=60)
        yield process


def test_training_stores_a_package_once_and_cannot_replace_it(clients, publisher, tmp_path) -> None:
    training, folder = clients[-1], tmp_path / "package"
    clients[0].create_bucket(Bucket="own")
    training.head_bucket(Bucket="own")
    (folder / "model").mkdir(parents=True)
    files = {"manifest.json": b"judged", "model/large one": os.urandom(9 << 20)}  # in two parts
    for name, content in files.items():
        (folder / name).write_bytes(content)
    client = connect(f"sqlite:///{tmp_path}/mlflow.db")
    experiment = client.create_experiment("churn", "s3://own/artifacts")
    run, later = (client.create_run(experiment).info.run_id for _ in range(2))

    def read_files():
        listed = training.list_objects_v2(Bucket="own")["Contents"]
        found = {one["Key"]: training.get_object(Bucket="own", Key=one["Key"]) for one in listed}
        return {f"s3://own/{key}": one["Body"].read() for key, one in found.items()}

    location = store_package(client, run, folder)
    stored = {f"{location}/{name}": content for name, content in files.items()}
    assert read_files() == stored

    (folder / "manifest.json").write_bytes(b"other")
    with pytest.raises(RegistrationError, match="a package exists there"):
        store_package(client, run, folder)
    assert stored.items() <= read_files().items()

    publisher.close()
    with pytest.raises(RegistryUnavailableError, match="container `publisher`"):
        store_package(client, later, folder)
