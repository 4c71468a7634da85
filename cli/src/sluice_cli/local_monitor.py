"""The monitor of an installation on this machine: a thread beside the rollout controller."""

import os
import shlex
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final

from sluice_kube.errors import ExternalError
from sluice_ledger.url import open_ledger
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.retraining.process import build_local_retrainer
from sluice_monitor.server.metrics import serve_metrics
from sluice_operator.laptop.home import Home

METRICS_PORT: Final = "SLUICE_MONITOR_METRICS_PORT"
"""Environment variable with the port at which a Prometheus may scrape the monitor."""
SETTINGS: Final = ControllerSettings(poll_seconds=1)
STOP_SECONDS: Final = 10


@contextmanager
def run_monitor(home: Home, workspace: Path) -> Iterator[None]:
    """While this lasts, every deployment of the home is watched.

    Raises:
        ExternalError: The port for metrics cannot be had.
    """
    with ExitStack() as stack:
        ledger = stack.enter_context(closing(open_ledger(home.ledger_url)))
        retrainer = stack.enter_context(closing(build_local_retrainer(home, workspace)))
        controller = MonitorController(home.objects, ledger, SETTINGS, retrainer)
        if port := os.environ.get(METRICS_PORT):
            flags = shlex.join(["--home", str(home.root.absolute())])
            try:
                stack.enter_context(closing(serve_metrics(controller, int(port), flags=flags)))
            except (OSError, OverflowError, ValueError) as refused:
                raise ExternalError(
                    f"{METRICS_PORT}={port}: {refused}; name a free port"
                ) from refused
        stop = threading.Event()
        thread = threading.Thread(target=controller.run, args=(stop,), name="monitor", daemon=True)
        thread.start()
        stack.callback(thread.join, STOP_SECONDS)
        stack.callback(stop.set)
        yield
