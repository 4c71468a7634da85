"""Run model servers as local processes. See `pod_floor` for running them as Pods."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Protocol

from sluice_kube.resources import Object, name_of
from sluice_operator.backend.local.free_ports import PortPool

from support.eventually import START_SECONDS
from support.seldon_double.agent import Agent, Doors, Host, Replica
from support.seldon_double.backend import Backend, LightBackend
from support.seldon_double.envoy_table import Address
from support.seldon_double.ml_server import MlServerProcess
from support.seldon_double.release import Release


class ServerAgent(Protocol):
    """The local or remote agent of one Pod. Its coroutines run in the agents' shared thread."""

    @property
    def address(self) -> Address:
        """The address for Envoy."""
        ...

    async def load(self, internal: str, uri: str, parameters: dict[str, str]) -> None:
        """Load a model; may raise `LoadError`."""
        ...

    async def unload(self, internal: str) -> None:
        """Unload a model."""
        ...

    async def close(self) -> None:
        """Close the connections, and stop what was started."""
        ...


class Floor(Protocol):
    """Where model servers run."""

    def look(self, servers: Iterable[Object]) -> None:
        """Refresh the state of these Servers before they are used."""
        ...

    def agent(self, server: Object, index: int, host: Host) -> ServerAgent | None:
        """The agent of one replica of a Server; None while it is unreachable."""
        ...

    def holds(self, replica: Replica, agent: ServerAgent) -> bool:
        """Whether an agent is still the current one for its replica."""
        ...

    def is_draining(self, replica: Replica) -> bool:
        """Whether it is terminating, but still serves requests."""
        ...

    def has_all_pods(self, server: Object) -> bool:
        """Whether each Pod of a Server is ready."""
        ...


class Workshop:
    """Runs servers as local processes and threads."""

    def __init__(self, folder: Path, release: Release, pool: PortPool, real: str = "") -> None:
        """Servers with the serverConfig `real` get a real MLServer, the others a light one."""
        self._folder = folder
        self._release = release
        self._pool = pool
        self._real = real
        self.agents: dict[Replica, Agent] = {}
        self._stopped: set[Replica] = set()
        self._draining: set[Replica] = set()

    def stop(self, server: str, index: int) -> None:
        """Stop one replica abruptly, as when its node fails. It stays down."""
        self._stopped.add((server, index))

    def drain(self, server: str, index: int) -> None:
        """Start draining one replica. Call `stop` when its models have moved."""
        self._draining.add((server, index))

    def start(self, server: str, index: int) -> None:
        """Restart the replica with no models loaded."""
        self._stopped.discard((server, index))
        self._draining.discard((server, index))

    def look(self, servers: Iterable[Object]) -> None:
        """Local servers never change on their own."""
        wanted = {(name_of(one), i) for one in servers for i in range(replicas_of(one))}
        kept = wanted - self._stopped
        self.agents = {replica: agent for replica, agent in self.agents.items() if replica in kept}

    def agent(self, server: Object, index: int, host: Host) -> Agent | None:
        """Start a new agent."""
        replica = name_of(server), index
        if replica in self._stopped:
            return None
        doors = Doors.here(self._pool)
        agent = Agent(replica, self._release, self._backend(replica, server["spec"]), doors)
        host.submit(agent.start()).result(START_SECONDS)
        self.agents[replica] = agent
        return agent

    def holds(self, replica: Replica, agent: ServerAgent) -> bool:
        """Whether the agent has not been stopped."""
        return self.agents.get(replica) is agent

    def is_draining(self, replica: Replica) -> bool:
        """See `Floor.is_draining`."""
        return replica in self._draining

    def has_all_pods(self, server: Object) -> bool:
        """There are no Pods here to wait for."""
        return True

    def _backend(self, replica: Replica, spec: Mapping[str, Any]) -> Backend:
        if spec["serverConfig"] != self._real:
            return LightBackend()
        return MlServerProcess(self._folder / "servers" / "-".join(map(str, replica)), self._pool)


def replicas_of(server: Object) -> int:
    """The desired number of Pods of a Server."""
    return int(server["spec"].get("replicas", 1))
