"""A real server under Seldon Core 2: models are loaded and unloaded under the agent's names."""

import itertools
import json
import os
import re
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import httpx
import pytest
from mlserver.grpc import dataplane_pb2
from support.eventually import eventually
from support.ledger.content import answers_to
from support.messages import assert_message
from support.models.bomb import Bomb, write_settings
from support.models.packages import loan_package
from support.seldon.agent import seldon_server
from support.serving.loan_requests import one_loan

VOLATILE = (r"loans-[0-9a-f]{8}_1", r"[0-9a-f]{12,}")
MODEL = "loans-4f2a91c3_1"
numbers = itertools.count()


@pytest.fixture(scope="module")
def places(tmp_path_factory):
    folder = tmp_path_factory.mktemp("seldon")
    return folder / "server", folder / "ledger.db", folder / "spool"


@pytest.fixture(scope="module")
def server(places):
    folder, ledger, spool = places
    kept = {"SLUICE_LEDGER": f"sqlite:///{ledger}", "SLUICE_SPOOL": str(spool)}
    with seldon_server(folder, SLUICE_BODY_BYTES="1000000", **kept) as s:
        yield s


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("package") / "loans"
    loan_package(folder)
    return folder


def digest_of(package):
    return json.loads((package / "manifest.json").read_text())["digest"]


@pytest.fixture
def name(server):
    """A model name that is unique to the test. The model is unloaded afterwards."""
    name = f"loans-{next(numbers):08x}_1"
    yield name
    if server.client.get(f"/v2/models/{name}/ready").is_success:
        server.unload(name)


def refusal(server, name):
    with pytest.raises(grpc.RpcError) as error:
        server.load(name)
    assert server.client.get(f"/v2/models/{name}/ready").status_code == httpx.codes.NOT_FOUND
    return error.value.details()


def test_an_oversized_message_is_rejected_although_seldon_allows_a_gigabyte(server):
    with pytest.raises(grpc.RpcError) as error:
        server.stub.ModelInfer(dataplane_pb2.ModelInferRequest(model_name="x" * 1_000_000))
    assert error.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert "1000000" in error.value.details()


def test_a_package_is_served_under_the_name_that_the_agent_gives(server, package, name):
    server.download(package, name, digest=digest_of(package))
    server.load(name)
    answer = server.infer(name, one_loan()).json()
    assert answer["model_name"] == name
    assert answer["parameters"]["revision"] == name.removesuffix("_1")
    assert answer["parameters"]["digest"] == digest_of(package)


def test_records_include_deployment_and_revision(server, package, name, places):
    server.download(package, name)
    server.load(name)
    server.infer(name, one_loan(id=name))
    found = eventually(lambda: answers_to(places[1], name), within=30)
    assert found == [("loans", name.removesuffix("_1"), False)]


def test_model_parameters_identify_it_when_its_name_does_not(server, package):
    server.download(package, "loans_7", deployment="loans", revision="loans-0a1b2c3d")
    server.load("loans_7")
    assert server.infer("loans_7", one_loan()).json()["parameters"]["revision"] == "loans-0a1b2c3d"
    server.unload("loans_7")


def test_loading_a_damaged_package_fails_with_the_reason_and_unpickles_nothing(
    server, name, tmp_path
):
    loan_package(tmp_path / "package", Bomb(tmp_path / "exploded"))
    (tmp_path / "package" / "sluice" / "card.md").write_text("another card")
    server.download(tmp_path / "package", name)
    assert_message(refusal(server, name), "sluice/card.md", mask=VOLATILE)
    assert not (tmp_path / "exploded").exists()


def test_a_failed_load_over_http_is_also_an_error_with_the_reason(server, package, name):
    (server.download(package, name) / "sluice" / "card.md").unlink()
    refused = server.client.post(f"/v2/repository/models/{name}/load")
    assert refused.status_code == httpx.codes.UNPROCESSABLE_ENTITY
    assert_message(refused.json()["error"], "sluice/card.md", mask=VOLATILE)


def test_a_package_with_another_digest_is_rejected(server, package, name):
    server.download(package, name, digest="sha256:" + "0" * 64)
    assert_message(refusal(server, name), digest_of(package), "sha256:000", mask=VOLATILE)


def test_an_unknown_model_parameter_is_rejected_by_name(server, package, name):
    server.download(package, name, digset=digest_of(package))
    assert "digset: Extra inputs are not permitted" in refusal(server, name)


def test_a_repaired_package_is_served(server, package, name):
    (server.download(package, name) / "model.pkl").write_bytes(b"")
    assert_message(refusal(server, name), "model.pkl", mask=VOLATILE)
    server.download(package, name)
    server.load(name)
    assert server.infer(name, one_loan()).is_success


def test_a_model_keeps_serving_when_a_reload_fails(server, package, name):
    folder = server.download(package, name)
    server.load(name)
    (folder / "model.pkl").write_bytes(b"")
    with pytest.raises(grpc.RpcError):
        server.load(name)
    assert server.infer(name, one_loan()).is_success


def count_loads(server, name):
    return server.log.lower().count(f"loaded model '{name.lower()}' successfully")


@pytest.mark.integration
def test_requests_for_a_missing_model_load_it_once_and_are_served(tmp_path, package):
    def ask_as_the_agent_does(_):
        answer = server.infer("loans-4f2a91c3_1", one_loan())
        if answer.status_code in {400, 404}:
            server.load("loans-4f2a91c3_1")
            answer = server.infer("loans-4f2a91c3_1", one_loan())
        return answer.status_code

    with seldon_server(tmp_path) as server, ThreadPoolExecutor(20) as pool:
        server.download(package, "loans-4f2a91c3_1")
        assert set(pool.map(ask_as_the_agent_does, range(60))) == {200}
        assert count_loads(server, "loans-4f2a91c3_1") == 1


def test_a_model_is_reloaded_only_when_its_files_changed_or_it_is_gone(server, package, name):
    server.download(package, name)
    server.load(name)
    server.load(name)
    assert count_loads(server, name) == 1
    server.download(package, name)
    server.load(name)
    assert count_loads(server, name) == 2
    server.unload(name)
    server.load(name)
    assert server.infer(name, one_loan()).is_success


def test_a_package_without_settings_is_still_verified(server, name, tmp_path):
    # where a Model requires sklearn, the agent names MLServer's own runtime, which verifies nothing
    loan_package(tmp_path / "package", Bomb(tmp_path / "exploded"))
    (tmp_path / "package" / "model-settings.json").unlink()
    (tmp_path / "package" / "sluice" / "card.md").unlink()
    server.download(tmp_path / "package", name)
    assert_message(refusal(server, name), "sluice/card.md", mask=VOLATILE)
    assert not (tmp_path / "exploded").exists()


def test_code_in_the_folder_of_a_model_is_not_run(server, package, name, tmp_path):
    folder = server.download(package, name)
    (folder / "evil.py").write_text(f"open({str(tmp_path / 'ran')!r}, 'w')")
    settings = folder / "model-settings.json"
    document = json.loads(settings.read_text()) | {"implementation": "evil.Model"}
    settings.write_text(json.dumps(document))
    assert_message(refusal(server, name), "evil.py", mask=VOLATILE)
    assert not (tmp_path / "ran").exists()


def test_the_settings_of_a_package_cannot_replace_the_digest(server, package, name, tmp_path):
    digest = loan_package(tmp_path / "package", Bomb(tmp_path / "exploded"))
    write_settings(tmp_path / "package", digest=digest)
    server.download(tmp_path / "package", name, digest=digest_of(package))
    assert f"{digest_of(package)} was expected" in refusal(server, name)
    assert not (tmp_path / "exploded").exists()


def test_the_settings_of_a_package_cannot_hide_its_predictions(server, name, places, tmp_path):
    digest = loan_package(tmp_path / "package")
    write_settings(tmp_path / "package", mirrored=True, feature_store="redis://other.invalid")
    server.download(tmp_path / "package", name, digest=digest)
    server.load(name)
    server.infer(name, one_loan(id=name))
    found = eventually(lambda: answers_to(places[1], name), within=30)
    assert found == [("loans", name.removesuffix("_1"), False)]
    assert "Ignored feature_store, mirrored in" in server.log


@pytest.mark.parametrize("folder", ["1/nested", "2"], ids=["nested", "before-the-agent-names-it"])
def test_a_package_cannot_take_the_name_of_another_model(server, package, name, tmp_path, folder):
    other = server.download(package, f"a-{name}").parent / folder
    loan_package(other, Bomb(tmp_path / "exploded"))
    write_settings(other, name)
    server.download(package, name, digest=digest_of(package))
    server.load(name)
    assert not (tmp_path / "exploded").exists()
    assert server.infer(name, one_loan()).json()["parameters"]["digest"] == digest_of(package)


def test_two_models_of_one_revision_share_their_metrics(server, package):
    for name in ("loans_8", "loans-aaaaaaaa_1"):
        server.download(package, name, deployment="loans", revision="loans-aaaaaaaa")
        server.load(name)
        assert server.infer(name, one_loan()).is_success
    metrics = httpx.get(f"http://127.0.0.1:{server.metrics}/metrics").text
    labels = 'deployment="loans",outcome="ok",revision="loans-aaaaaaaa"'
    assert f"sluice_requests_total{{{labels}}} 2.0" in metrics
    server.unload("loans_8")
    assert server.infer("loans-aaaaaaaa_1", one_loan()).is_success
    server.unload("loans-aaaaaaaa_1")


@pytest.mark.integration
def test_a_server_configured_with_parallel_workers_still_serves(tmp_path, package):
    with seldon_server(tmp_path / "server", MLSERVER_PARALLEL_WORKERS="1") as server:
        server.download(package, MODEL)
        server.load(MODEL)
        assert server.infer(MODEL, one_loan()).is_success


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports when data arrived")
def test_a_wait_in_the_socket_counts_only_for_a_model_that_is_alone(tmp_path, package):
    def measure_latency(name):
        with ThreadPoolExecutor() as pool:
            os.kill(pid, signal.SIGSTOP)
            url = f"http://127.0.0.1:{server.http}/v2/models/{name}/infer"
            answer = pool.submit(httpx.post, url, json=one_loan())
            time.sleep(1.5)
            os.kill(pid, signal.SIGCONT)
        assert answer.result().is_success
        metrics = httpx.get(f"http://127.0.0.1:{server.metrics}/metrics").text
        return float(re.search(rf"sluice_request_seconds_sum.*{name[:-2]}.* (\S+)", metrics)[1])

    with seldon_server(tmp_path) as server:
        # `server.process` only waits for the server, which another process has forked
        pid = int(re.search(r"Started server process \[(\d+)\]", server.log)[1])
        for name in (MODEL, "loans-00000001_1"):
            server.download(package, name)
            server.load(name)
        shared = measure_latency("loans-00000001_1")
        server.unload("loans-00000001_1")
        assert measure_latency(MODEL) > 0.5 > shared
