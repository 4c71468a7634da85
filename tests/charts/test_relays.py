"""What the operator makes of the chart's templates for URLs and images."""

import json
import subprocess
import sys
import threading
from contextlib import ExitStack, closing
from dataclasses import asdict, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from sluice_core.api.backends import name_server
from sluice_core.api.server import Server
from sluice_core.local.process import Process
from sluice_core.types import DesiredTraffic, Revision
from sluice_kube.resources import DEPLOYMENT, POD
from sluice_operator.backend.kubernetes.render import (
    ALLOWED_ANNOTATION,
    IMAGE_TEMPLATE,
    URL_TEMPLATE,
)
from sluice_operator.kube.rbac import POD_TEMPLATE
from support.charts.helm import WITHOUT_SELDON, HelmError, containers, named, profile, rendered
from support.eventually import eventually
from support.kube.workloads import WorkloadWorld
from support.rollout.screens import show_rollout
from support.seldon.world import BEGINNING, NAMESPACE, ONE, TWO, only

URL = {"url": "http://new.shop"}
IMAGE = {"image": f"acme/fraud:2@sha256:{0:064}", "port": 8082}
SETTINGS = (
    WITHOUT_SELDON,
    'seldon.relay.allowedHosts=["old.shop","new.shop"]',
    'seldon.relay.allowedImages=["docker.io/acme"]',
    'seldon.relay.images.extendedResources={"nvidia.com/gpu":1}',
    'seldon.serviceAccountAnnotations={"role":"cloud-identity"}',
    'seldon.pod={"labels":{"use":"cloud-identity"},"annotations":{"role":"cloud-identity"}}',
    "seldon.networkPolicy.enabled=true",
)


def build(like, fields):
    server = Server.model_validate({"version": "1", "response": {"prediction": "y"}} | fields)
    return Revision(name=like.name, uri=f"server://{like.name}#1", server=server)


ALONE = DesiredTraffic(stable=build(ONE, {"url": "http://old.shop"}), epoch=1)


def canary(fields):
    return replace(ALONE, candidate=build(TWO, fields), weight=10, epoch=2)


def install(*settings):
    world = WorkloadWorld()
    for name in (URL_TEMPLATE, IMAGE_TEMPLATE):
        template = named(rendered(profile("kind", *settings)), "PodTemplate", name)
        metadata = template["metadata"] | {"namespace": NAMESPACE}
        world.cluster.create(POD_TEMPLATE, template | {"metadata": metadata})
    world.watch()
    return world


@pytest.fixture
def world():
    world = install(*SETTINGS)
    assert world.run(ALONE).routes == only(ONE.name)
    world.place, world.has_served = replace(world.place, candidate=TWO.name), True
    return world


def allow_hosts(world, entries):
    def edit(one):
        one["metadata"]["annotations"] = {ALLOWED_ANNOTATION: entries}

    world.cluster.edit(POD_TEMPLATE, NAMESPACE, URL_TEMPLATE, edit)
    world.watch()


def report_container(world, name, state, *others):
    template = world.body(DEPLOYMENT, name_server(TWO.name))["spec"]["template"]
    metadata = template["metadata"] | {"name": "pod", "namespace": NAMESPACE}
    world.cluster.create(POD, template | {"metadata": metadata})
    world.cluster.paint(
        POD, NAMESPACE, "pod", {"containerStatuses": [{"name": name, "state": state}, *others]}
    )
    world.watch()


@pytest.mark.parametrize("fields", [URL, IMAGE])
def test_nothing_is_allowed_by_default(fields):
    world = install(WITHOUT_SELDON)
    assert "seldon.relay.allowed" in world.route(DesiredTraffic(stable=build(ONE, fields)))
    assert world.list_revisions() == set()


@pytest.mark.parametrize(
    ("setting", "words"),
    [(SETTINGS[1], "global.backend to Both"), ('seldon.relay.allowedImages=["acme"]', "pattern")],
)
def test_a_list_that_would_have_no_effect_is_refused(setting, words):
    with pytest.raises(HelmError, match=words):
        rendered(profile("kind", setting))


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"url": "http://new.shop:81"}, "http://new.shop:81 is not allowed"),
        (IMAGE | {"image": f"acme/../x@sha256:{0:064}"}, "allowedImages"),
        (IMAGE | {"image": f"http://new.shop/x@sha256:{0:064}"}, "model.image"),
        (IMAGE | {"port": 29000}, "model.port"),
        (URL | {"sample": "file:///etc"}, "model.sample"),
    ],
)
def test_a_refused_revision_gets_no_object_and_no_traffic(world, fields, words):
    assert words in world.route(canary(fields))
    assert world.run(canary(fields)).routes == only(ONE.name)
    assert TWO.name not in world.list_revisions()


def test_a_removed_entry_fails_the_candidate_and_is_reported_for_stable(world):
    assert world.run(canary(URL)).routes == canary(URL).routes
    allow_hosts(world, "")
    assert (set(world.observe().failed), world.observe().ready) == ({TWO.name}, {ONE.name})
    assert world.run(replace(ALONE, epoch=3)).routes == only(ONE.name)
    found = world.engine().build_condition("churn", ALONE)
    status = {"phase": "Healthy", "conditions": [asdict(found) | {"status": str(found.status)}]}
    shown = show_rollout({"metadata": {"name": "churn"}, "spec": {}, "status": status})
    assert f"not allowed: {found.message}" in " ".join(shown.split())
    allow_hosts(world, "old.shop")
    assert world.engine().build_condition("churn", ALONE).status


@pytest.mark.parametrize(("fields", "reader"), [(URL, "model-server"), (IMAGE, "download")])
def test_one_container_of_one_revision_mounts_the_secret(world, fields, reader):
    world.run(canary(fields | {"secretName": "keys", "sample": "s3://samples/fraud"}))
    both = [one for revision in (ONE, TWO) for one in containers(world.read_pod(revision))]
    assert [one["name"] for one in both if "keys" in str(one["volumeMounts"])] == [reader]


def test_an_image_shares_only_the_network_with_the_relay(world):
    world.place = replace(world.place, memory="3Gi")
    routing = canary(IMAGE | {"args": ["$(A)"], "env": [{"name": "HOME", "value": "/home"}]})
    world.run(routing)
    pod = world.read_pod(TWO)
    download, image, relay = containers(pod)
    assert image["image"] == f"docker.io/acme/fraud@sha256:{0:064}"
    assert (image["args"], image["restartPolicy"]) == (["$$(A)"], "Always")
    assert image["env"] == [{"name": "HOME", "value": "/home"}, {"name": "USER", "value": "model"}]
    assert image["resources"]["limits"] == {"cpu": "2", "memory": "3Gi", "nvidia.com/gpu": 1}
    assert image["securityContext"] == relay["securityContext"]
    assert not any(one["name"] in str([download, relay]) for one in image["volumeMounts"])
    account = named(
        rendered(profile("kind", *SETTINGS)), "ServiceAccount", pod["serviceAccountName"]
    )
    assert "cloud-identity" not in str([account, world.body(DEPLOYMENT, name_server(TWO.name))])
    assert (pod["automountServiceAccountToken"], world.writes_of(routing)) == (False, 0)


@pytest.mark.parametrize(
    ("ending", "words"),
    [
        ({"reason": "Completed", "exitCode": 0}, "exited with code 0"),
        ({"reason": "OOMKilled"}, "spec.model.memory"),
        (
            {"message": "x" * 999 + "\nPermission denied: '/app'"},
            "'/app'\"; it does not run as root",
        ),
    ],
)
def test_an_image_that_ends_fails_with_the_cause(world, ending, words):
    world.run(canary(IMAGE))
    report_container(world, "image", {"terminated": ending})
    assert words in world.observe().failed[TWO.name]


def test_the_log_of_an_image_that_has_served_is_not_quoted(world):
    world.run(canary(IMAGE))
    state = {"terminated": {"exitCode": 1, "message": "jane@example.com"}}
    report_container(world, "image", state, {"name": "model-server", "started": True})
    assert "exited with code 1; see" in world.observe().failed[TWO.name]


def test_the_status_has_the_cause_of_a_waiting_relay(world):
    world.available, world.causes = {TWO.name: 0}, {"sluice_relay_waiting": "connection refused"}
    world.run(canary(URL))
    report_container(world, "model-server", {"running": {"startedAt": BEGINNING.isoformat()}})
    assert "connection refused" in world.observe().waiting[TWO.name]
    assert world.observe().problems == {}


def test_the_identity_of_a_relay_is_observed(world):
    world.causes = {"sluice_relay_identity": "7#"}
    world.run(canary(URL))
    assert world.observe().identities[TWO.name] == "7#"


class Counting(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies.append(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"y": 1}')


def test_only_the_listed_one_of_two_servers_gets_requests(tmp_path):
    world = install(*SETTINGS)
    with ExitStack() as stack:
        listed, other = servers = [ThreadingHTTPServer(("127.0.0.1", 0), Counting) for _ in "ab"]
        for server in servers:
            server.bodies, server.url = [], f"http://127.0.0.1:{server.server_port}"
            threading.Thread(target=stack.enter_context(server).serve_forever).start()
            stack.callback(server.shutdown)
        allow_hosts(world, listed.url)
        first, second = ({"url": one.url, "request": {"example": '{"x":1}'}} for one in servers)
        world.run(replace(canary(second), stable=build(ONE, first)))
        (workload,) = world.cluster.list(DEPLOYMENT)
        download, relay = (
            [sys.executable, *one["command"][1:-1], str(tmp_path), *one.get("args", ())]
            for one in containers(workload["spec"]["template"]["spec"])
        )
        subprocess.run(download, check=True)
        (tmp_path / "settings.json").write_text(json.dumps({"http_port": 0, "metrics_port": 0}))
        stack.enter_context(closing(Process(relay, tmp_path / "log")))
        eventually(lambda: listed.bodies, within=60)
    assert (listed.bodies[0], other.bodies) == (b'{"x":1}', [])
