"""Runs stream processes in local mode: one supervised child for each deployment."""

import sys
import threading
from pathlib import Path

import httpx
from sluice_base.network import open_client
from sluice_core.api.serving import Stream
from sluice_core.errors import ServingEngineError
from sluice_core.local.cpu_usage import scale_timeout
from sluice_core.local.process import Process
from sluice_kube.resources import Object, name_of, namespace_of

from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool, format_url, is_free
from sluice_operator.backend.local.supervisor import Health, Supervisor
from sluice_operator.kube.cache import Key
from sluice_operator.streams.watch import Replica, Replicas

HEALTH_SECONDS = 1.0


class _StreamProgram:
    """A `Program` that is ready once it responds, even while the broker is down."""

    def __init__(self, key: Key, folder: Path, ledger: str, pool: PortPool) -> None:
        self._key, self._folder, self._ledger, self._pool = key, folder, ledger, pool
        self._port = pool.acquire()
        self._client = open_client(httpx.Client, timeout=scale_timeout(HEALTH_SECONDS))

    @property
    def url(self) -> str:
        return format_url(LOOPBACK, self._port)

    def launch(self) -> Process:
        if not is_free(self._port):
            self._port = self._pool.acquire()
        namespace, name = self._key
        settings = {
            "OMP_NUM_THREADS": 1,
            "SLUICE_STREAM_DEPLOYMENT": name,
            "SLUICE_STREAM_NAMESPACE": namespace,
            "SLUICE_STREAM_HOME": self._folder,
            "SLUICE_STREAM_HOST": LOOPBACK,
            "SLUICE_STREAM_PORT": self._port,
            "SLUICE_LEDGER": self._ledger,
            "SLUICE_LEDGER_FILE": "",
        }
        variables = (f"{variable}={value}" for variable, value in settings.items())
        command = ("/usr/bin/env", *variables, sys.executable, "-P", "-m", "sluice_streams")
        return Process(command, self._folder / "logs" / f"{name}-stream.log")

    def health(self) -> Health:
        try:
            return Health(ready=self._client.get(f"{self.url}/healthz").is_success)
        except httpx.HTTPError:
            return Health(ready=False)

    def close(self) -> None:
        self._client.close()
        self._pool.release(self._port)


class LocalStreams:
    """A `StreamRunner` whose processes inherit the `SLUICE_KAFKA_*` variables of this one."""

    def __init__(self, folder: Path, ledger: str) -> None:
        """`folder` is the state directory, and `ledger` is the URL of its ledger."""
        self._folder, self._ledger, self._pool = folder.absolute(), ledger, PortPool()
        self._running: dict[Key, tuple[_StreamProgram, Supervisor]] = {}
        self._lock, self._is_closed = threading.Lock(), False

    def ensure(self, body: Object, stream: Stream) -> Replicas:
        """See `StreamRunner.ensure`. The process itself follows changes of `spec.stream`."""
        key = namespace_of(body), name_of(body)
        with self._lock:
            if self._is_closed:
                raise ServingEngineError("Sluice is shutting down", code="EngineStopping")
            if key not in self._running:
                program = _StreamProgram(key, self._folder, self._ledger, self._pool)
                self._running[key] = program, Supervisor(f"{key[1]}-stream", program, lambda: None)
                self._running[key][1].start()
            program, supervisor = self._running[key]
        state = supervisor.state
        replica = Replica(name=f"{key[1]}-stream", url=program.url, is_expected=state.answered)
        problem = f"the stream process is restarting: {state.last_end}" if state.crashes else ""
        return Replicas(running=(replica,) if state.pid else (), problem=problem)

    def remove(self, key: Key) -> None:
        """See `StreamRunner.remove`. It waits until the process has finished its batch."""
        if found := self._running.get(key):
            program, supervisor = found
            supervisor.stop()
            supervisor.join()
            program.close()
            self._running.pop(key, None)

    def close(self) -> None:
        """Stop all processes and wait for them to exit."""
        with self._lock:
            self._is_closed = True
        running = dict(self._running)
        for _, supervisor in running.values():
            supervisor.stop()
        for key in running:
            self.remove(key)
