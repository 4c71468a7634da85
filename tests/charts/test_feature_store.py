"""The online store's chart, and the CronJob that fills it."""

import os
import subprocess
from base64 import b64decode
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from redis import ResponseError
from sluice_components.project.load import load_project
from sluice_features.online import StoreError, open_store
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.charts.helm import HelmError, alone, named, profile, rendered
from support.cli.forwarded_installation import NAMESPACE, ForwardedInstallation
from support.eventually import eventually
from support.features.projects import build_deployment, write_package, write_project
from support.features.valkey_server import PASSWORD, find_program, run_valkey
from support.kube.forwarding_api import forwarding_api
from support.serving.process import free_ports

STORE = 'seldon.featureStore.existingSecret="sluice-valkey"'
BUNDLED = profile("test", "valkey.enabled=true", STORE, "valkey.persistence.enabled=true")


def find_job(objects):
    return named(objects, "CronJob", "sluice-feature-fill")["spec"]["jobTemplate"]["spec"][
        "template"
    ]


def test_nothing_is_installed_by_default():
    names = [one["metadata"]["name"] for one in rendered(profile("kind"))]
    assert [name for name in names if "valkey" in name or "feature" in name] == []


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ("valkey.enabled=true", "must be set to sluice-valkey, so that model servers"),
        (STORE, "this release does not create sluice-valkey"),
    ],
)
def test_the_store_and_its_readers_must_be_configured_together(value, problem):
    with pytest.raises(HelmError, match=f"seldon.featureStore.existingSecret .*{problem}"):
        rendered(profile("test", value))


def test_an_external_store_is_filled_with_the_settings_of_pipeline_steps():
    steps = 'training.settings={"base":"/lake/shop","claims":{"/lake":"lake"},"secret":"mine"}'
    objects = rendered(profile("test", 'seldon.featureStore.url="redis://cache.data"', steps))
    pod = find_job(objects)["spec"]
    (fill,) = pod["containers"]
    assert (fill["args"][-1], fill["env"][0]["value"]) == (
        "--base=/lake/shop",
        "redis://cache.data",
    )
    assert fill["envFrom"][1]["secretRef"]["name"] == "mine"
    assert pod["volumes"][-1]["persistentVolumeClaim"] == {"claimName": "lake"}
    assert fill["volumeMounts"][-1]["name"] == pod["volumes"][-1]["name"]


def test_topics_are_followed_with_the_settings_of_the_scheduled_fill():
    follow = ("featureFill.follow.enabled=true", 'seldon.featureStore.url="redis://cache.data"')
    objects = rendered(profile("test", *follow))
    job, spec = find_job(objects), named(objects, "Deployment", "sluice-feature-fill")["spec"]
    (fill,), (follower,) = job["spec"]["containers"], spec["template"]["spec"]["containers"]
    assert follower == fill | {"args": ["--follow", *fill["args"]]}
    selector = spec["selector"]["matchLabels"].items()
    assert selector <= spec["template"]["metadata"]["labels"].items()
    assert not selector <= job["metadata"]["labels"].items()


def test_the_scheduled_fill_can_read_the_erasure_list():
    objects = rendered(BUNDLED, NAMESPACE)
    _, url, token = find_job(objects)["spec"]["containers"][0]["env"]
    assert url == {"name": "SLUICE_LEDGER_URL", "value": f"http://sluice-ledger.{NAMESPACE}:8080"}
    secret = token["valueFrom"]["secretKeyRef"]
    assert secret["key"] in named(objects, "Secret", secret["name"])["data"]


def test_pipelines_get_the_secret_of_the_store():
    settings = named(rendered(BUNDLED, NAMESPACE), "ConfigMap", "sluice-training")["data"]
    assert "feature_store_secret: sluice-valkey" in settings["cluster.yaml"]


def test_the_password_must_be_supplied_if_it_may_not_be_generated():
    with pytest.raises(HelmError, match="valkey: existingSecret must be set"):
        rendered(alone("valkey", "global.generatePasswords=false"))


def test_server_stays_ready_when_it_cannot_write_to_disk(tmp_path):
    files = named(rendered(BUNDLED, NAMESPACE), "ConfigMap", "sluice-valkey")["data"]
    (tmp_path / "valkey.sh").write_text(files["valkey.sh"])
    path = f"{Path(find_program()).parent}:{os.environ['PATH']}"

    def is_ready(password):
        (tmp_path / "password").write_text(password)
        check = ["sh", "valkey.sh", "check", "password", "-p", str(server.port)]
        done = subprocess.run(check, check=False, cwd=tmp_path, env=os.environ | {"PATH": path})
        return done.returncode == 0

    with run_valkey(tmp_path) as server:
        (tmp_path / "dump.rdb").mkdir()
        server.call("CONFIG", "SET", "save", "3600 1")
        server.call("BGSAVE")
        eventually(lambda: server.call("INFO")["rdb_last_bgsave_status"] == "err")
        with pytest.raises(ResponseError, match="MISCONF"):
            server.call("PING")
        assert (is_ready(PASSWORD), is_ready("wrong")) == (True, False)


def test_the_rendered_server_job_and_discovery_work_together(tmp_path):
    objects, (port,) = rendered(BUNDLED, NAMESPACE), free_ports(1)
    secret = named(objects, "Secret", "sluice-valkey")["data"]
    files = named(objects, "ConfigMap", "sluice-valkey")["data"]
    for name, text in (files | {"password": b64decode(secret["password"]).decode()}).items():
        (tmp_path / name).write_text(text)
    login = urlsplit(b64decode(secret["url"]).decode())
    url = f"{login.scheme}://:{login.password}@127.0.0.1:{port}"
    path = f"{Path(find_program()).parent}:{os.environ['PATH']}"
    here = {"cwd": tmp_path, "env": os.environ | {"PATH": path}, "stdout": subprocess.DEVNULL}
    serve = ["sh", "valkey.sh", "serve", "password", "valkey.conf", "--bind", "127.0.0.1", "--port"]
    check = ["sh", "valkey.sh", "check", "password", "-p", str(port)]

    def start():
        server = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *serve, str(port)], **here)
        eventually(lambda: subprocess.run(check, check=False, **here).returncode == 0, 30)
        return server

    shop = write_project(tmp_path / "shop")
    package = write_package(tmp_path / "package", load_project(shop / "sluice.yaml"))
    (fill,) = find_job(objects)["spec"]["containers"]
    line = " ".join([*fill["command"][1:], *fill["args"], f"--base={shop}"])
    server = start()
    try:
        with forwarding_api(tmp_path) as api:
            cluster = ForwardedInstallation(api=api, folder=tmp_path)
            api.objects.create(MODEL_DEPLOYMENT, build_deployment(NAMESPACE, f"file://{package}"))
            done = cluster.run(line, SLUICE_FEATURE_STORE=url)  # there are no other objects yet
            assert (done.returncode, done.stdout.count("Filled")) == (0, 2), done.stderr

            server.terminate()
            server.wait()
            server = start()
            mine = ("sluice-valkey", "sluice-feature-store")
            cluster.install(one for one in objects if one["metadata"]["name"] in mine)
            api.ports["sluice-valkey", 6379] = port
            done = cluster.run(f"features forget customer=1 -n {NAMESPACE}")
            assert "Erased 1 key from spending" in done.stdout, done.stderr
        with pytest.raises(StoreError, match="denied access"):
            open_store(f"valkey://127.0.0.1:{port}", timeout=30).list_views()
    finally:
        server.kill()
        server.wait()
