"""The entry point, which starts the worker, then the wrapper, and stops both on exit.

Seldon considers a container ready as soon as its port is open, so the wrapper must not start before
the model is ready.
"""

import _thread
import logging
import os
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import httpx

from sluice_serving_v1.die_with_parent import become_subreaper
from sluice_serving_v1.errors import StartError
from sluice_serving_v1.process_group import Command, ProcessGroup
from sluice_serving_v1.settings import PARAMETERS, Settings
from sluice_serving_v1.worker import WorkerAddress, check_health, find_free_address, prepare_worker

COMPONENT = "sluice_serving_v1.component.SluiceComponent"
POLL_SECONDS = 0.1
START_SECONDS = 240.0
TIMEOUT_SECONDS = 1.0
STOP_SECONDS = 8.0


def main() -> None:
    """Serve until SIGTERM or SIGINT. Exit with status 1 if the package cannot be served."""
    logging.basicConfig(stream=sys.stderr, level=logging.INFO, format="%(message)s")
    logging.getLogger("httpx").setLevel(logging.WARNING)
    stopping = _listen_for_stop()
    become_subreaper()
    try:
        settings = Settings.from_environment(os.environ)
    except StartError as error:
        sys.exit(f"Cannot start: {error}")
    try:
        with tempfile.TemporaryDirectory(prefix="sluice-serving-v1-") as folder:
            serve(settings, Path(folder), stopping)
    except StartError as error:
        with suppress(OSError):  # the termination log only matters in Kubernetes
            settings.termination_log.write_text(str(error))
        sys.exit(f"Cannot serve {settings.package}: {error}")


def serve(settings: Settings, folder: Path, stopping: threading.Event) -> None:
    """Serve the package until `stopping` is set.

    Raises:
        StartError: The package was refused, or the worker or wrapper exited unexpectedly.
    """
    address = find_free_address(settings.deployment)
    worker = ProcessGroup(prepare_worker(folder, settings, address, os.environ))
    try:
        if _wait_until_ready(worker, address, stopping):
            _serve_behind_wrapper(worker, address, stopping)
    finally:
        worker.stop(STOP_SECONDS)


def build_wrapper_command(address: WorkerAddress, environ: Mapping[str, str]) -> Command:
    """Return the command that runs Seldon's wrapper with the Sluice component."""
    microservice = Path(sys.executable).with_name("seldon-core-microservice")
    return Command(
        name="wrapper",
        arguments=(sys.executable, str(microservice), COMPONENT, "--service-type", "MODEL"),
        environ={**environ, **address.variables, PARAMETERS: "[]"},
    )


def _serve_behind_wrapper(
    worker: ProcessGroup, address: WorkerAddress, stopping: threading.Event
) -> None:
    wrapper = ProcessGroup(build_wrapper_command(address, os.environ))
    try:
        while not stopping.wait(POLL_SECONDS):
            _require_running(worker)
            _require_running(wrapper)
    finally:
        wrapper.stop(STOP_SECONDS)


def _wait_until_ready(
    worker: ProcessGroup, address: WorkerAddress, stopping: threading.Event
) -> bool:
    """Wait until the model is ready. Return False if a stop was requested first."""
    deadline = time.monotonic() + START_SECONDS
    with httpx.Client(timeout=TIMEOUT_SECONDS, trust_env=False) as client:
        while time.monotonic() < deadline:
            if _is_ready(address, client):
                return True
            _require_running(worker)
            if stopping.wait(POLL_SECONDS):
                return False
    raise StartError(
        f"the worker was not ready within {START_SECONDS:g} s; see its log",
        code="WorkerStartTimeout",
    )


def _is_ready(address: WorkerAddress, client: httpx.Client) -> bool:
    health = check_health(address, client)
    if health.refused:
        raise StartError(health.refused, code="RefusedPackage")
    return health.ready


def _require_running(group: ProcessGroup) -> None:
    code = group.exit_code
    if code is not None:
        raise StartError(
            f"the {group.name} exited with status {code}; see its log", code="ProcessExited"
        )


def _listen_for_stop() -> threading.Event:
    stopping = threading.Event()
    for how in (signal.SIGTERM, signal.SIGINT):
        # The interrupted thread may hold the event's lock, so another thread must set it.
        signal.signal(how, lambda *_: _thread.start_new_thread(stopping.set, ()))
    return stopping


if __name__ == "__main__":
    main()
