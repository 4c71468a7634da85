"""The local engine's guarantees when its processes, files and ports fail."""

import os
import signal
import socket
import subprocess
import sys
import textwrap
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import psutil
import pytest
from sluice_core.errors import PortTakenError, ServingEngineError
from sluice_core.types import DesiredTraffic, Revision, Routes
from sluice_operator.backend.local.engine import LocalEngine, LocalEngineConfig
from sluice_operator.backend.local.free_ports import PortPool
from support.eventually import eventually
from support.local.engine_world import DEPLOYMENT, EngineWorld, local_engine, standin_world
from support.local.standin_runtime import StandInRuntime, behave, received, standin
from support.messages import assert_message, raises
from support.models.bomb import write_settings


@pytest.fixture
def alone(tmp_path):
    """A separate engine, for tests that modify it."""
    with standin_world(tmp_path) as world:
        world.settle(world.both())
        yield world


def server_pid(world: EngineWorld, revision: Revision) -> int | None:
    return world.engine._model_servers.states(DEPLOYMENT)[revision.name].pid


def envoy_pid(world: EngineWorld) -> int:
    return world.engine._envoy_supervisor.state.pid


def is_alive(pid: int) -> bool:
    """Whether the process is running. A zombie is not, because it only waits to be reaped."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError:
        return False
    return state != "Z"


def children_of(pid: int) -> list[int]:
    return [child.pid for child in psutil.Process(pid).children()]


def test_a_killed_model_server_is_reported_and_restarted(world):
    old = server_pid(world, world.two)
    os.kill(old, signal.SIGKILL)
    eventually(lambda: world.two.name not in world.observe().ready)
    assert world.observe().failed == {}

    eventually(lambda: world.two.name in world.observe().ready, within=60)
    assert server_pid(world, world.two) != old
    world.settle(world.both(weight=100))
    assert world.count(10) == {world.two.name: 10}


def test_clients_get_a_503_that_names_the_dead_revision_until_it_recovers(alone):
    alone.settle(alone.both(weight=100))
    behave(alone.two, crash="no memory left")
    os.kill(server_pid(alone, alone.two), signal.SIGKILL)

    answer = eventually(lambda: (got := alone.ask()).status == 503 and got)

    assert answer.revision == alone.two.name
    behave(alone.two)
    eventually(lambda: alone.ask().status == 200, within=30)


def test_a_revision_that_worked_before_is_restarted_indefinitely(alone):
    behave(alone.two, crash="no memory left")
    os.kill(server_pid(alone, alone.two), signal.SIGKILL)
    eventually(
        lambda: alone.engine._model_servers.states(DEPLOYMENT)[alone.two.name].crashes >= 4,
        within=30,
    )
    assert alone.observe().failed == {}
    behave(alone.two)
    eventually(lambda: alone.two.name in alone.observe().ready, within=30)


def test_envoy_restarts_on_its_port_with_its_routes(world):
    world.settle(world.both(weight=100))
    os.kill(envoy_pid(world), signal.SIGKILL)
    seen = eventually(lambda: (now := world.observe()).routes is None and now)
    assert "http://127.0.0.1" in seen.error

    eventually(lambda: world.is_settled(world.both(weight=100)))
    assert world.observe().error == ""
    assert world.count(10) == {world.two.name: 10}


def test_a_rollback_requested_while_envoy_is_down_applies_when_it_restarts(alone):
    alone.settle(alone.both(weight=50))
    os.kill(envoy_pid(alone), signal.SIGKILL)
    alone.route(alone.both(weight=0))
    eventually(lambda: alone.is_settled(alone.both(weight=0)))
    assert alone.count(20) == {alone.one.name: 20}


def test_a_frozen_envoy_is_reported_as_an_error(alone):
    os.kill(envoy_pid(alone), signal.SIGSTOP)
    try:
        seen = alone.observe()
    finally:
        os.kill(envoy_pid(alone), signal.SIGCONT)
    assert seen.routes is None
    assert_message(seen.error, "Timeout", mask=[r"\w+Timeout\(.*\)"])


def test_a_frozen_model_server_is_not_ready(alone):
    pid = server_pid(alone, alone.two)
    os.kill(pid, signal.SIGSTOP)
    try:
        eventually(lambda: alone.two.name not in alone.observe().ready, within=30)
        assert "health checks" in alone.observe().waiting[alone.two.name]
    finally:
        os.kill(pid, signal.SIGCONT)
    eventually(lambda: alone.two.name in alone.observe().ready)
    assert server_pid(alone, alone.two) == pid


def test_a_rollback_does_not_wait_for_a_restarting_stable(alone):
    alone.settle(alone.both(weight=50))
    behave(alone.one, crash="being restarted")
    os.kill(server_pid(alone, alone.one), signal.SIGKILL)
    eventually(lambda: alone.one.name not in alone.observe().ready)

    alone.route(alone.both(weight=0))

    eventually(lambda: alone.observe().routes == alone.both(weight=0).routes)


def test_weight_does_not_rise_for_a_restarting_candidate(alone):
    alone.settle(alone.both(weight=10))
    behave(alone.two, crash="being restarted")
    os.kill(server_pid(alone, alone.two), signal.SIGKILL)
    eventually(lambda: alone.two.name not in alone.observe().ready)

    alone.route(alone.both(weight=60))
    assert alone.observe().routes == alone.both(weight=10).routes

    behave(alone.two)
    eventually(lambda: alone.is_settled(alone.both(weight=60)), within=30)


def test_an_engine_started_mid_rollout_serves_before_the_candidate_is_ready(tmp_path):
    """As after a restart, stable has no traffic yet and the candidate starts slowly."""
    with local_engine(tmp_path, StandInRuntime()) as (engine, _):
        one, two = (standin(tmp_path / "models", f"loans-{name}") for name in ("one", "two"))
        behave(two, crash="still loading")
        engine.route(DEPLOYMENT, DesiredTraffic(stable=one, candidate=two, weight=50))
        stable_alone = Routes(weights={one.name: 100})
        eventually(lambda: engine.observe(DEPLOYMENT).routes == stable_alone, within=30)
        behave(two)
        both = Routes(weights={one.name: 50, two.name: 50})
        eventually(lambda: engine.observe(DEPLOYMENT).routes == both, within=30)


def test_a_revision_that_crashes_at_every_start_fails_with_its_last_output(alone):
    broken = alone.another("loans-broken")
    behave(broken, crash="the model needs a GPU")
    alone.route(DesiredTraffic(stable=alone.one, candidate=broken))

    failed = eventually(lambda: alone.observe().failed, within=30)

    assert_message(
        failed[broken.name],
        "RuntimeError: the model needs a GPU",
        f"{broken.name}.log",
        mask=[r"\b\d+\b"],
    )
    assert alone.count(5) == {alone.one.name: 5}


def test_a_failed_revision_starts_again_when_it_is_retried(alone):
    broken = alone.another("loans-mended")
    behave(broken, crash="the model needs a GPU")
    first = datetime(2026, 1, 1, tzinfo=UTC)
    alone.route(DesiredTraffic(stable=alone.one, candidate=broken, preparing_since=first))
    eventually(lambda: broken.name in alone.observe().failed, within=60)
    behave(broken)
    alone.route(
        DesiredTraffic(
            stable=alone.one, candidate=broken, preparing_since=first + timedelta(hours=1)
        )
    )
    eventually(lambda: broken.name in alone.observe().ready, within=60)


def test_a_revision_without_a_model_fails_with_the_missing_path(alone):
    nowhere = Revision(name="loans-nowhere", uri="/no/such/model")
    alone.route(DesiredTraffic(stable=alone.one, candidate=nowhere))
    failed = eventually(lambda: alone.observe().failed, within=30)
    assert_message(failed[nowhere.name], "/no/such/model", mask=[r"\d+"])


def test_a_changed_package_fails_with_the_file_that_differs(running, world):
    changed = running.another("loans-changed")
    model = Path(changed.uri) / "model.pkl"
    if model.exists():
        model.write_bytes(model.read_bytes() + b"x")
        write_settings(model.parent)  # names a runtime that verifies nothing
    else:
        behave(changed, refused="model.pkl: content differs from the manifest")
    world.route(DesiredTraffic(stable=world.one, candidate=changed, previous=world.two))

    failed = eventually(lambda: world.observe().failed, within=60)

    assert "model.pkl" in failed[changed.name]
    assert changed.name not in world.observe().ready
    world.settle(world.both())
    eventually(lambda: world.observe().failed == {})


def test_a_model_that_cannot_predict_a_row_is_not_ready(alone):
    """Its server reports ready. A package without a contract has no probe row, so we add one."""
    mute = alone.another("loans-mute")
    behave(mute, status=500)
    _with_contract(mute)
    alone.route(DesiredTraffic(stable=alone.one, candidate=mute))
    eventually(lambda: len(received(mute)) >= 4)
    assert mute.name not in alone.observe().ready

    behave(mute)
    eventually(lambda: mute.name in alone.observe().ready)


def _with_contract(revision: Revision) -> None:
    column = '{"name": "age", "type": "integer"}'
    folder = Path(revision.uri) / "sluice"
    folder.mkdir()
    (folder / "schema.json").write_text(f'{{"input": {{"columns": [{column}]}}, "target": "late"}}')


def test_a_damaged_route_file_is_repaired_at_the_next_observation(alone):
    file = alone.engine._layout.routes
    damaged = file.with_name("damaged")
    damaged.write_text(
        '{"resources": [{"@type": "type.googleapis.com/'
        'envoy.config.route.v3.RouteConfiguration", "name": "sluice"}]}'
    )
    damaged.rename(file)
    eventually(lambda: alone.observe().routes == Routes())

    alone.route(alone.both())

    eventually(lambda: alone.is_settled(alone.both()))


def test_unknown_and_unready_deployments_return_an_explanatory_error(alone):
    def answer(name):
        return alone.client.get(f"{alone.url}/v2/models/{name}")

    assert answer(DEPLOYMENT).json()["name"] == DEPLOYMENT
    assert answer("nobody").status_code == 404
    assert_message(answer("nobody").json()["error"])
    assert alone.client.post(f"{alone.url}/v1/models/nobody:predict").text == answer("nobody").text
    assert_message(
        alone.client.post(f"{alone.url}/invocations").json()["error"], "NAME/invocations"
    )
    missing = Revision(name="later-1", uri=str(alone.engine._servers / "missing"))
    alone.engine.route("later", DesiredTraffic(stable=missing))
    eventually(lambda: answer("later").status_code == 503)
    assert answer("later").headers["retry-after"] == "1"
    body = answer("later").json()
    assert list(body) == ["error"]
    assert_message(body["error"], "later")


def test_a_port_in_use_is_reported_with_its_number_and_option(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as squatter:
        port = squatter.getsockname()[1]
        engine = LocalEngine(LocalEngineConfig(folder=tmp_path, port=port), StandInRuntime())
        with raises(PortTakenError, "PortTaken", f"127.0.0.1:{port}", "--port"), engine:
            pass


def test_two_engines_do_not_share_a_port(tmp_path):
    with local_engine(tmp_path / "first", StandInRuntime()) as (_, url):
        port = int(url.rpartition(":")[2])
        second = LocalEngine(
            LocalEngineConfig(folder=tmp_path / "second", port=port), StandInRuntime()
        )
        with pytest.raises(PortTakenError), second:
            pass


def test_a_model_server_whose_port_was_taken_meanwhile_moves_to_another(alone):
    server = alone.engine._model_servers._servers[alone.two.name].server
    old = server.port
    behave(alone.two, crash="wait")
    os.kill(server_pid(alone, alone.two), signal.SIGKILL)
    squatter = eventually(lambda: _squat(old))
    behave(alone.two)
    with squatter:
        eventually(lambda: server.port != old)  # a running probe may be waiting for the squatter
        eventually(lambda: alone.two.name in alone.observe().ready, within=30)
        alone.settle(alone.both(weight=100))
        eventually(lambda: alone.ask().status == 200)


def _squat(port: int) -> socket.socket | None:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError:
        return None


def test_a_closed_engine_leaves_nothing_behind_and_refuses_work(tmp_path):
    with standin_world(tmp_path) as world:
        world.settle(world.both())
        pids = [envoy_pid(world), server_pid(world, world.one), server_pid(world, world.two)]
    assert not any(is_alive(pid) for pid in pids)
    assert not list((tmp_path / "servers").iterdir())
    with raises(ServingEngineError, "EngineStopping"):
        world.route(world.both())


def test_an_engine_may_be_closed_twice_and_before_it_is_started(tmp_path):
    engine = LocalEngine(
        LocalEngineConfig(folder=tmp_path, port=PortPool().acquire()), StandInRuntime()
    )
    engine.close()
    engine.close()


def test_an_engine_whose_envoy_cannot_start_reports_why_and_leaves_nothing(tmp_path):
    bad = tmp_path / "envoy" / "bootstrap.json"
    bad.mkdir(parents=True)
    before = set(children_of(os.getpid()))
    engine = LocalEngine(
        LocalEngineConfig(folder=tmp_path, port=PortPool().acquire()), StandInRuntime()
    )
    with raises(ServingEngineError, "EnvoyStartFailed", "bootstrap.json", mask=[r"\d+"]), engine:
        pass
    assert set(children_of(os.getpid())) <= before


PARENT = """
    import sys, time
    from pathlib import Path
    from support.local.engine_world import standin_world
    if sys.argv[2] == "portable":
        import pytest, support.portable
        support.portable.remove_linux_calls(pytest.MonkeyPatch())
    with standin_world(Path(sys.argv[1])) as world:
        world.settle(world.both())
        print(world.url, flush=True)
        time.sleep(600)
"""


@pytest.mark.parametrize(
    ("ending", "system"),
    [(signal.SIGKILL, "linux"), (signal.SIGINT, "linux"), (signal.SIGKILL, "portable")],
)
def test_no_process_is_left_when_the_parent_ends(tmp_path, ending, system):
    parent = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(PARENT), str(tmp_path), system],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
        env={**os.environ, "PYTHONPATH": "tests"},
    )
    assert parent.stdout
    url = parent.stdout.readline().strip()
    assert httpx.get(f"{url}/v2/models/{DEPLOYMENT}/ready", trust_env=False).status_code == 200
    children = children_of(parent.pid)
    assert len(children) == 3

    parent.send_signal(ending)
    parent.communicate()

    eventually(lambda: not any(is_alive(pid) for pid in children))


def test_ctrl_c_in_a_terminal_does_not_reach_the_children(alone):
    """The signal goes to the parent's process group. The parent stops its children in order."""
    own = os.getpgid(0)
    pids = [envoy_pid(alone), server_pid(alone, alone.one)]
    assert all(os.getpgid(pid) == pid != own for pid in pids)


def test_the_stand_in_gets_the_same_settings_as_a_real_server(tmp_path):
    """Otherwise the tests above would prove nothing about a real server."""
    with local_engine(tmp_path, StandInRuntime(), ledger="sqlite:////srv/l.db") as (engine, _):
        engine.route(DEPLOYMENT, DesiredTraffic(stable=standin(tmp_path / "models", "loans-one")))
        eventually(lambda: engine.observe(DEPLOYMENT).ready)
        written = (tmp_path / "servers" / "loans-one" / "model-settings.json").read_text()
    assert '"ledger": "sqlite:////srv/l.db"' in written
    assert f'"spool": "{tmp_path}/spool"' in written
