"""A monitor replica, which runs a controller while it holds the Lease and otherwise stands by."""

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sluice_core.controller.leader_election import LeaderElector
from sluice_core.controller.leader_only_client import LeaderOnlyClient
from sluice_kube.interface import KubernetesApi

from sluice_monitor.controller import MonitorController

ELECTION_SECONDS: Final = 1.0
"""The interval between checks of the Lease."""
STOP_SECONDS: Final = 10.0
"""How long shutdown waits for the check in progress."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Term:
    controller: MonitorController
    thread: threading.Thread
    stop: threading.Event


class Replica:
    """Runs a new controller for each term as leader, since another may have changed the state."""

    def __init__(
        self,
        api: KubernetesApi,
        elector: LeaderElector,
        build_controller: Callable[[KubernetesApi], MonitorController],
    ) -> None:
        self._api = api
        self._elector = elector
        self._build_controller = build_controller
        self._term: _Term | None = None

    def get_controller(self) -> MonitorController | None:
        """Return the controller, or None while another replica leads. Thread-safe."""
        term = self._term
        return term.controller if term is not None and self._elector.is_leading else None

    def find_liveness_error(self) -> str:
        """Return why this process needs a restart. A ledger or API server outage is no reason."""
        term = self._term
        return "the controller thread has stopped" if term and not term.thread.is_alive() else ""

    def run(self, stop: threading.Event) -> None:
        """Run until `stop` is set, then release the Lease so that a standby can take over."""
        try:
            while not stop.is_set():
                is_leading = self._elector.step()
                if is_leading and self._term is None:
                    self._start_term()
                elif not is_leading and self._term is not None:
                    _log.warning("Lost the lease; standing by")
                    self._end_term()
                stop.wait(ELECTION_SECONDS)
        finally:
            self._end_term()
            self._elector.release()

    def _start_term(self) -> None:
        stop = threading.Event()
        api = LeaderOnlyClient(self._api, lambda: self._elector.is_leading and not stop.is_set())
        controller = self._build_controller(api)
        thread = threading.Thread(target=controller.run, args=(stop,), name="monitor", daemon=True)
        thread.start()
        self._term = _Term(controller=controller, thread=thread, stop=stop)

    def _end_term(self) -> None:
        term, self._term = self._term, None
        if term is not None:
            term.stop.set()
            term.thread.join(STOP_SECONDS)
