"""Starting and stopping an installation: one instance, on its own port, without leftovers."""

import json
import os
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
import sluice
from sluice.services.installation.local import control as local
from sluice_operator.local_mode.lock import lock_owner_pid
from support.cli.printed import assert_code, assert_error, assert_line, find_numbers
from support.eventually import START_SECONDS, eventually
from support.local.world import IMMEDIATE, Laptop, children_of, is_alive
from support.messages import assert_message
from support.serving.process import free_ports


@pytest.fixture
def nothing_up(tmp_path):
    """A local installation in which nothing runs before or after the test."""
    laptop = Laptop(folder=tmp_path, in_process=True)
    yield laptop
    local.stop(laptop.home.root)


def test_up_prints_its_address_and_down_leaves_no_process(nothing_up):
    laptop = nothing_up
    (metrics,) = free_ports(1)
    said = laptop.sluice(*laptop.up_words(), "--metrics-port", str(metrics))
    controller = laptop.controller()
    url = f"http://127.0.0.1:{laptop.port}/v2/models/NAME/infer"
    assert_line(said, url, controller, mask=[rf"\b{controller}\b"])
    assert laptop.ask("nobody").status_code == httpx.codes.NOT_FOUND
    with socket.create_connection(("127.0.0.1", laptop.port)) as old_client:
        old_client.sendall(b"GET /v2/models/nobody HTTP/1.0\r\n\r\n")
        assert b" 404 " in old_client.recv(100)
    scraped = httpx.get(f"http://127.0.0.1:{metrics}/metrics", trust_env=False)
    assert "sluice_monitor" in scraped.text
    pids = [controller, *children_of(controller)]
    assert len(pids) == 2

    assert_message(laptop.sluice("down"))

    assert not any(is_alive(pid) for pid in pids)
    with pytest.raises(httpx.ConnectError):
        laptop.ask()
    assert_message(laptop.sluice("down"))


def test_every_up_but_the_first_is_rejected_whether_simultaneous_or_later(nothing_up):
    laptop = nothing_up
    command = laptop.command(*laptop.up_words())
    both = [
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        for _ in range(2)
    ]
    said = [process.communicate() for process in both]
    assert sorted(process.returncode for process in both) == [0, 1]
    winner = 0 if both[0].returncode == 0 else 1
    pid = laptop.controller()
    assert pid in find_numbers(said[winner][0])
    assert_code(said[1 - winner][1], "AlreadyRunning", pid, "`sluice down`")
    assert "Traceback" not in said[1 - winner][1]
    endpoint = json.loads(laptop.home.endpoint.read_text())
    assert endpoint == {
        "port": laptop.port,
        "pid": pid,
        "workspace": str(laptop.folder / "workspace"),
    }

    later = laptop.run(*laptop.up_words())
    assert (later.code, later.err.count("\n")) == (1, 1)
    assert_error(later.err, "AlreadyRunning", pid, "`sluice down`", mask=[rf"\b{pid}\b"])
    assert laptop.ask("nobody").status_code == httpx.codes.NOT_FOUND


def test_threads_that_deploy_start_one_installation_on_a_free_port(nothing_up, monkeypatch):
    laptop = nothing_up
    monkeypatch.setattr(local, "DEFAULT_PORT", laptop.port)
    client = sluice.Client(home=laptop.home.root, workspace=laptop.folder / "workspace")
    missing, policy = (laptop.folder / "missing").as_uri(), {"strategy": IMMEDIATE, "gates": []}

    def deploy(name):
        with pytest.raises(sluice.RolloutError, match="missing"):
            client.deploy(missing, name=name, policy=policy).wait(timeout=START_SECONDS)
        return client.up()

    with socket.create_server(("127.0.0.1", laptop.port)), ThreadPoolExecutor(2) as pool:
        (url,) = set(pool.map(deploy, ("loans", "fraud")))

    assert httpx.URL(url).port != laptop.port
    assert httpx.post(f"{url}/v2/models/nobody/infer", trust_env=False).status_code == 404
    client.delete("fraud")
    pids = [laptop.controller(), *children_of(laptop.controller())]
    client.down()
    assert not any(map(is_alive, pids))
    assert [(one.name, one.phase) for one in client.deployments()] == [("loans", "Stopped")]


def test_a_port_in_use_is_reported_with_the_option_that_changes_it(nothing_up):
    with socket.create_server(("127.0.0.1", nothing_up.port)):
        refused = nothing_up.run(*nothing_up.up_words())
    assert refused.code == 1
    assert_code(refused.err, "PortTaken", f"127.0.0.1:{nothing_up.port}", "--port")
    assert "Traceback" not in refused.err
    assert lock_owner_pid(nothing_up.home) is None


def test_a_missing_serving_runtime_is_reported(nothing_up, monkeypatch):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "/no/such/python")
    refused = nothing_up.run(*nothing_up.up_words())
    assert refused.code == 1
    assert_code(
        refused.err, "ServingRuntimeNotInstalled", "/no/such/python", "SLUICE_SERVING_PYTHON"
    )
    assert lock_owner_pid(nothing_up.home) is None


def test_up_keeps_its_address_after_a_crash_and_a_failed_start_but_not_after_down(nothing_up):
    laptop, host = nothing_up, "127.0.0.2"
    laptop.sluice(*laptop.up_words(), "--host", host)
    pids = [laptop.controller(), *children_of(laptop.controller())]
    for pid in pids:  # as in a power failure
        os.kill(pid, signal.SIGKILL)
    eventually(lambda: not any(map(is_alive, pids)))
    plain = ("up", "--workspace", str(laptop.folder / "workspace"))
    with socket.create_server((host, laptop.port)):
        assert "PortTaken" in laptop.run(*plain).err

    assert f"http://{host}:{laptop.port}/" in laptop.sluice(*plain)

    laptop.sluice("down")
    assert local.choose_address(laptop.home.root, None, None) == (9000, "127.0.0.1")


def test_a_failed_takeover_keeps_the_gateway_and_another_port_replaces_it(nothing_up):
    laptop = nothing_up
    os.kill(controller := laptop.up(), signal.SIGKILL)
    eventually(lambda: not is_alive(controller))
    envoy = laptop.processes()["envoy"]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        refused = laptop.run(*laptop.up_words(), "--metrics-port", str(taken.getsockname()[1]))
    assert "PortTaken" in refused.err
    assert laptop.ask("nobody").status_code == httpx.codes.NOT_FOUND

    (laptop.port,) = free_ports(1)
    laptop.up()
    assert not is_alive(envoy)
    assert laptop.ask("nobody").status_code == httpx.codes.NOT_FOUND


def test_a_restart_does_not_serve_a_package_that_has_replaced_stable(nothing_up):
    laptop = nothing_up
    laptop.up()
    laptop.serve_first()
    path, digest = laptop.folder / "packages" / "1", laptop.ask().json()["parameters"]["digest"]
    laptop.sluice("down")
    original = path.rename(laptop.folder / "original")
    laptop.package(knows_rare=False).rename(path)

    started = laptop.run(*laptop.up_words())
    assert started.code == 0
    assert f"this revision served {digest[:19]}" in started.err
    laptop.until(lambda seen: digest[:19] in json.dumps(seen["conditions"]) and not seen["ready"])
    assert not laptop.ask().is_success

    path.rename(laptop.folder / "replacement")
    original.rename(path)
    eventually(lambda: laptop.ask().is_success, START_SECONDS)
    assert laptop.ask().json()["parameters"]["digest"] == digest
