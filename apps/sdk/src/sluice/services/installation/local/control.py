"""Starts and stops a local installation."""

import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from threading import Lock, Thread

from sluice_base.environment import read_user_variables
from sluice_base.errors import CODE_MARK
from sluice_base.processes import Child
from sluice_core.errors import SpecError
from sluice_core.local.process import Process, watch_exit
from sluice_kube.errors import ExternalError
from sluice_kube.resources import MODEL_DEPLOYMENT, list_conditions, name_of
from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool, is_free
from sluice_operator.backend.local.supervisor import (
    is_gateway_running,
    list_survivors,
    stop_survivors,
)
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import already_running_error, hold_lock, lock_owner_pid

from sluice.errors import InvalidInputError
from sluice.services import defaults
from sluice.services.installation.home import Endpoint, find_endpoint, parse_endpoint
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.python_wording import parse_stored

DEFAULT_PORT = defaults.PORT
START_SECONDS = 120.0
STOP_SECONDS = 30.0
FULL_BYTES = 1_000_000
"""A disk with less free space counts as full. An installation can neither start nor log there."""
_STARTING = Lock()


def start(
    folder: Path, port: int, workspace: Path, metrics_port: int | None = None, host: str = LOOPBACK
) -> Endpoint:
    """Start an installation in the background. It outlives this process.

    Raises:
        AlreadyRunningError: An installation is already running.
        ExternalError: It failed to start. The message includes the end of its log.
    """
    from sluice_operator.gateway.policy import ACCESS_ENFORCED  # noqa: PLC0415 - slow to import

    home = Home(root=folder)
    log = _prepare_log(home)
    if home.deployments():
        from sluice.services.installation.local import stable_packages  # noqa: PLC0415 - as above

        stable_packages.warn_if_unavailable(home, workspace)
    metrics = ["--metrics-port", str(metrics_port)] if metrics_port else []
    with log.open("ab") as sink:
        begin = sink.tell()
        child = Child(
            [*_server_command(home, port, workspace), *metrics, "--host", host],
            env=read_user_variables(),
            output=sink,
            start_new_session=True,
        )
    try:
        endpoint = wait_until_listening(
            home, child.pid, lambda: child.poll() is not None, ServerLog(log, begin)
        )
    except BaseException:
        child.terminate()
        child.wait(STOP_SECONDS)
        raise
    Thread(target=child.wait, name="sluice-reaper", daemon=True).start()  # leaves no zombie
    if is_exposed(home):
        warn(
            f"Sluice serves plain HTTP on {host}, so tokens can be intercepted; put a TLS proxy in"
            " front of it"
        )
    for body in home.objects.list(MODEL_DEPLOYMENT):
        for one in list_conditions(body):
            if (one["type"], one["status"]) == (ACCESS_ENFORCED, "False"):
                warn(f"{name_of(body)}: " + parse_stored(one["message"]))
    return endpoint


def ensure_running(folder: Path, workspace: Path, port: int | None = None) -> Endpoint:
    """Return the endpoint of the installation, after starting it if necessary.

    Without a port, it starts on the one that `choose_address` returns.

    Raises:
        SpecError: It is running with another workspace or port.
        ExternalError: It failed to start.
    """
    home = Home(root=folder)
    with _STARTING:
        endpoint = _wait_for_endpoint(home) or _start_or_join(home, workspace, port)
    check_workspace(folder, workspace)
    if port and not endpoint.url.endswith(f":{port}"):
        raise SpecError(
            f"Sluice is already running at {endpoint.url}",
            hint=f"to use port {port}, stop it first",
            code="AlreadyRunning",
        )
    return endpoint


def parse_host(host: str) -> str:
    """Return the IP address to listen on.

    Raises:
        InvalidInputError: It is neither an IP address nor `localhost`.
    """
    try:
        return str(ip_address(LOOPBACK if host == "localhost" else host))
    except ValueError:
        raise InvalidInputError(
            f"{host!r} is not an IP address",
            hint="use an address of this machine, or 0.0.0.0 for all interfaces",
            code="InvalidValue",
        ) from None


def choose_address(
    folder: Path, port: int | None, host: str | None, *, may_move: bool = False
) -> tuple[int, str]:
    """Return the port and host to start on. After a crash, they default to the previous ones.

    Otherwise they have the usual defaults, or a free port with `may_move` if that is in use.
    """
    home = Home(root=folder)
    last = home.read_endpoint() if lock_owner_pid(home) is None else {}
    if type(last.get("port")) is int and (port is None or host is None):
        port, host = port or last["port"], host or last.get("host", LOOPBACK)
        inform(f"Sluice was not stopped cleanly, and restarts on {host}, port {port}")
    if port is None:
        port = PortPool().acquire() if may_move and not is_free(DEFAULT_PORT) else DEFAULT_PORT
    return port, host or defaults.HOST


def _start_or_join(home: Home, workspace: Path, port: int | None) -> Endpoint:
    is_fixed = bool(port)
    port, host = choose_address(home.root, port or None, None, may_move=True)
    try:
        endpoint = start(home.root, port, workspace, host=host)
    except ExternalError as error:
        if other := _wait_for_endpoint(home):  # another process started it at the same time
            return other
        if is_fixed or error.params.get("cause") not in {"PortTaken", "EnvoyStartFailed"}:
            raise
        endpoint = start(home.root, PortPool().acquire(), workspace)
    inform(f"Sluice is running at {endpoint.url} (pid {endpoint.pid})")
    return endpoint


def _wait_for_endpoint(home: Home) -> Endpoint | None:
    """Return the endpoint of an installation that is running or starting, or else None."""
    deadline = time.monotonic() + START_SECONDS
    while (endpoint := find_endpoint(home)) is None and (pid := lock_owner_pid(home)):
        if time.monotonic() > deadline:
            raise already_running_error(home, pid)
        time.sleep(0.05)
    return endpoint


def check_workspace(folder: Path, workspace: Path) -> None:
    """Check that a running installation serves the models of this workspace.

    Raises:
        SpecError: It serves another workspace, where the same URIs refer to other models.
    """
    endpoint = find_endpoint(Home(root=folder))
    if endpoint and endpoint.workspace not in {None, workspace.resolve()}:
        raise SpecError(
            f"the Sluice that is running in {folder} serves the models in {endpoint.workspace},"
            f" not those in {workspace}",
            hint="stop it first, or use its workspace or another `home`",
            code="WorkspaceMismatch",
        )


def is_exposed(home: Home) -> bool:
    """Return whether the installation is running and listens on a non-loopback address."""
    if lock_owner_pid(home) is None and not is_gateway_running(home.root):
        return False
    return not ip_address(home.read_endpoint().get("host", LOOPBACK)).is_loopback


def stop(folder: Path) -> bool:
    """Stop the installation, and return whether it was running."""
    home = Home(root=folder)
    pid = lock_owner_pid(home)
    if pid is not None:
        _stop_process(pid, home)
    if has_survivors := bool(list_survivors(folder)):  # the controller has crashed, maybe just now
        with hold_lock(home):
            stop_survivors(folder)
    home.endpoint.unlink(missing_ok=True)  # the address before a crash
    return pid is not None or has_survivors


def is_unattended(folder: Path) -> bool:
    """Return whether requests are served although the controller is not running."""
    return is_gateway_running(folder) and not is_running(folder)


def is_running(folder: Path) -> bool:
    """Return whether an installation is running or starting in a state directory."""
    return lock_owner_pid(Home(root=folder)) is not None


def _stop_process(pid: int, home: Home) -> None:
    """Terminate a process and wait for it to exit, because it releases its lock before that."""
    with closing(watch_exit(pid)) as process:
        process.terminate()
        if not process.wait(STOP_SECONDS):
            raise ExternalError(
                f"Sluice (pid {pid}) did not stop within {STOP_SECONDS:.0f} seconds",
                hint=f"see the logs in {home.root / 'logs'}",
                code="StopTimeout",
            )


@contextmanager
def child_server(home: Home, port: int, workspace: Path) -> Iterator[None]:
    """Run an installation as a child that does not outlive this process.

    Raises:
        AlreadyRunningError: An installation is already running.
        ExternalError: It failed to start. The message includes the end of its log.
    """
    log = _prepare_log(home)
    begin = log.stat().st_size if log.exists() else 0
    child = Process([*_server_command(home, port, workspace), "--temporary"], log)
    try:
        wait_until_listening(home, child.pid, child.ended, ServerLog(log, begin))
        yield
    finally:
        child.close(STOP_SECONDS)


def _prepare_log(home: Home) -> Path:
    if (pid := lock_owner_pid(home)) is not None:
        raise already_running_error(home, pid)
    home.create()
    return home.root / "logs" / "controller.log"


def _server_command(home: Home, port: int, workspace: Path) -> list[str]:
    options = ["--home", str(home.root), "--port", str(port), "--workspace", str(workspace)]
    # With -P, a file in the working directory, such as `sluice.py`, cannot shadow a module.
    return [sys.executable, "-P", "-m", "sluice.services.server.process", *options]


@dataclass(frozen=True, slots=True)
class ServerLog:
    """The part of a shared log file that one process wrote."""

    path: Path
    start: int

    def find_code(self) -> str:
        """Return the code of the error with which the process exited, if any."""
        codes = [line for line in self._read() if line.startswith(CODE_MARK)]
        return codes[-1].removeprefix(CODE_MARK) if codes else ""

    def _read(self) -> list[str]:
        return self.path.read_bytes()[self.start :].decode(errors="replace").splitlines()

    def last_lines(self) -> str:
        """Return the last error message, or the last lines if there is none."""
        lines = self._read()
        refused = [line.removeprefix("sluice: ") for line in lines if line.startswith("sluice:")]
        words = refused[-1:] or lines[-10:] or ["(nothing was logged)"]
        if self.find_code() == "PortTaken":
            words.append("if Sluice is running in another folder, run `sluice down` there")
        if shutil.disk_usage(self.path.parent).free < FULL_BYTES:
            words = [f"{self.path.parent}: the disk is full; free some space and try again", *words]
        return "\n".join(words) + f"\n(full log: {self.path})"


def wait_until_listening(
    home: Home, pid: int, ended: Callable[[], bool], log: ServerLog
) -> Endpoint:
    """Wait until the installation with this PID has published its endpoint.

    Raises:
        ExternalError: It exited or timed out. The message includes the end of its log.
    """
    deadline = time.monotonic() + START_SECONDS
    while (found := home.read_endpoint()).get("pid") != pid:
        if ended():
            raise ExternalError(
                "Sluice failed to start:\n" + parse_stored(log.last_lines()),
                code="StartFailed",
                params={"cause": log.find_code()},
            )
        if time.monotonic() > deadline:
            raise ExternalError(
                f"Sluice did not start within {START_SECONDS:.0f} seconds and was stopped; on a"
                " busy machine, run `sluice up --foreground`, which has no"
                f" timeout:\n{log.last_lines()}",
                code="StartTimeout",
            )
        time.sleep(0.05)
    return parse_endpoint(found)
