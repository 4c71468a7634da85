"""The model servers of an engine. Each serves one revision and has a supervisor."""

import shutil
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import httpx
from pydantic import TypeAdapter, ValidationError
from sluice_base.network import open_client
from sluice_core.api.server import Server
from sluice_core.errors import ModelNotFoundError, SpecError
from sluice_core.local.cpu_usage import scale_timeout
from sluice_core.local.process import Process
from sluice_core.types import Revision
from sluice_package.contract import Contract
from sluice_package.errors import PackageError
from sluice_package.interface import describe_interface
from sluice_package.layout import CONTRACT, PROFILE, SEGMENTS, VIEWS
from sluice_package.manifest import read_manifest
from sluice_package.objective import Objective, read_objective
from sluice_package.package import ModelPackage
from sluice_package.profile import Profile
from sluice_package.segments import SegmentColumn, Segments
from sluice_package.views import PackagedViews, build_request_contract
from typing_extensions import override

from sluice_operator.backend.local.free_ports import LOOPBACK, PortPool, is_free
from sluice_operator.backend.local.runtime import (
    ModelServerPorts,
    ModelServerSpec,
    Runtime,
    read_model_folder,
    read_ports,
)
from sluice_operator.backend.local.smoke_test import build_smoke_requests
from sluice_operator.backend.local.supervisor import (
    MISSES_HUNG,
    PID_FILE,
    Health,
    ProgramState,
    Supervisor,
)
from sluice_operator.gateway.revision_routes import MIRROR_HEADER
from sluice_operator.registry.uri import to_seldon_uri
from sluice_operator.rollout.model_interface import ModelInterface

Resolve = Callable[[Revision], Path]
"""Finds the folder of a model package; raises `ModelNotFoundError` if there is none."""


TIMEOUT_SECONDS = 1.0
USER_TIMEOUT_SECONDS = 15.0
"""Envoy's timeout for client requests. A slower response never reaches the client."""
MAX_REASON_LENGTH = 500
PROBLEM_SECONDS = 0.2
"""The timeout for reading a relay's latest failure, during which the controller waits."""
_OWNER_FILE, _OWNER = "revision.json", TypeAdapter(tuple[str, Revision])
"""The deployment and the revision of a server, for a controller that adopts it."""


def resolve_path(revision: Revision) -> Path:
    """Return the directory for a plain path or a `file://` URI.

    Raises:
        ModelNotFoundError: The URI has another scheme, or the directory does not exist.
    """
    if urlsplit(revision.uri).scheme not in {"", "file"}:
        raise ModelNotFoundError(
            f"{revision.name}: cannot resolve the model URI {revision.uri!r}; this engine supports"
            " only paths and file:// URIs",
            code="UnsupportedModelUri",
        )
    folder = Path(to_seldon_uri(revision.uri)).absolute()
    if not folder.is_dir():  # a path may be percent-encoded, and a URI may not be
        others = (unquote(revision.uri), revision.uri.removeprefix("file://"))
        folder = next(filter(Path.is_dir, map(Path, others)), folder).absolute()
    if not folder.is_dir():
        raise ModelNotFoundError(
            f"{revision.name}: {folder} is not a directory; set model.uri to the path of a model"
            " package"
        )
    return folder


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelServerConfig:
    """The configuration that all model servers of one engine share."""

    folder: Path
    """Holds a directory per revision in `servers/` and a log per revision in `logs/`."""
    ledger: str
    spool: Path
    runtime: Runtime
    resolve: Resolve
    pool: PortPool
    feature_store: str = ""
    is_lasting: bool = False
    """Whether the servers outlive this process."""


class ModelServer:
    """A `Program` that is ready once it has served an inference request."""

    def __init__(self, config: ModelServerConfig, deployment: str, revision: Revision) -> None:
        """Allocate the ports for the server.

        Raises:
            ServingEngineError: There are no free ports.
        """
        self.deployment = deployment
        self.revision = revision
        self._config = config
        self._ports = _acquire_ports(config.pool)
        self._client = open_client(httpx.Client, timeout=TIMEOUT_SECONDS)
        self._adopted: Process | None = None
        self._smoke_requests: tuple[dict[str, Any], ...] = ()
        self._passed_smoke_test = False
        self._has_views = False
        self._declared: ModelInterface | None = None
        """The interface according to the package, which does not list the outputs."""
        self.interface: ModelInterface | None = None
        """None until the first smoke test has passed. It is kept while the server restarts."""
        self._digest = ""
        """The digest of the package that the server has loaded."""
        self._timeouts = 0
        """The number of consecutive health checks that timed out."""

    @property
    def port(self) -> int:
        """The HTTP port. It changes if a restart finds it in use."""
        return self._ports.http

    def get_identity(self) -> str:
        """Return the server's entry in `ServingStatus.identities`, or "" if it has none."""
        return self._digest and f"{self._digest}#"

    def supervisor(self, changed: Callable[[], None]) -> Supervisor:
        """Return a supervisor for this server, not yet started."""
        return Supervisor(self.revision.name, self, changed)

    def adopt(self, process: Process) -> None:
        """Make the first launch return a process that is serving this revision already."""
        ports, model = read_ports(self._folder), read_model_folder(self._folder)
        self._release_ports()
        self._ports, self._adopted = ports, process
        if model and not self.revision.server:
            self._read_package(model)

    def launch(self) -> Process:
        """See `Program.launch`."""
        adopted, self._adopted = self._adopted, None
        if adopted:
            return adopted
        self._passed_smoke_test = False
        self._replace_taken_ports()
        spec = ModelServerSpec(
            deployment=self.deployment,
            revision=replace(self.revision, digest=self.revision.digest or self._digest),
            model=self._find_model(),
            credentials=self._find_credentials(),
            ports=self._ports,
            ledger=self._config.ledger,
            spool=self._config.spool,
            feature_store=self._config.feature_store,
        )
        command = self._config.runtime.prepare(self._folder, spec)
        log = self._config.folder / "logs" / f"{self.revision.name}.log"
        if not self._config.is_lasting:
            return Process(command, log)
        (self._folder / _OWNER_FILE).write_bytes(
            _OWNER.dump_json((self.deployment, self.revision), by_alias=True, exclude_none=True)
        )
        return Process(command, log, self._folder / PID_FILE)

    def health(self) -> Health:
        """See `Program.health`."""
        self._client.timeout = httpx.Timeout(health_timeout(self._timeouts))
        try:
            if self._get("/ready").status_code != httpx.codes.OK:
                return self._explain_unready()
            refused = "" if self._passed_smoke_test else self._run_smoke_test()
            if not refused and not self._passed_smoke_test:
                self._read_interface()
            self._passed_smoke_test = not refused
            self._timeouts = 0
            return Health(ready=self._passed_smoke_test, refused=refused)
        except httpx.TimeoutException:
            self._timeouts += 1
            return Health(ready=False)
        except (httpx.HTTPError, ValueError):
            return Health(ready=False)

    def close(self) -> None:
        """Release the ports and the directory of a server that has stopped."""
        self._client.close()
        if self._adopted:
            self._adopted.close()
        self._release_ports()
        shutil.rmtree(self._folder, ignore_errors=True)

    def _release_ports(self) -> None:
        for port in (self._ports.http, self._ports.metrics):
            self._config.pool.release(port)

    @property
    def _folder(self) -> Path:
        return self._config.folder / "servers" / self.revision.name

    def _find_model(self) -> Path | None:
        model = self._config.resolve(self.revision)
        self._read_package(model)
        return model

    def _find_credentials(self) -> Path | None:
        return None

    def _read_package(self, model: Path) -> None:
        """Skip a package whose contract cannot be read, because its server reports that better."""
        try:
            contract = Contract.model_validate_json((model / CONTRACT).read_bytes())
            views = _load_views(model)
        except (OSError, ValidationError):
            self._smoke_requests, self._declared = (), None
            return
        self._has_views, contract = views is not None, build_request_contract(contract, views)
        profile = _load_profile(model)
        self._smoke_requests = build_smoke_requests(contract, self.revision.name, profile)
        interface = describe_interface(
            contract,
            profile,
            segments=_load_segments(model),
            has_views=self._has_views,
            objective=_load_objective(model),
        )
        self._declared = ModelInterface.model_validate(interface | {"digest": _load_digest(model)})

    def _read_interface(self) -> None:
        """Read the outputs from the V2 metadata, because only the loaded model knows them."""
        response = self._get("")
        metadata = response.json() if response.is_success else {}
        self._digest = self._digest or (metadata.get("parameters") or {}).get("digest", "")
        if (listed := metadata.get("outputs")) and self._declared is not None:
            outputs = {one["name"]: one["datatype"] for one in listed}
            self.interface = self._declared.model_copy(update={"outputs": outputs})
        elif self.interface is None:
            self.interface = self._declared

    def _get(self, path: str) -> httpx.Response:
        return self._client.get(f"{self._url}{path}")

    @property
    def _url(self) -> str:
        return f"http://{LOOPBACK}:{self.port}/v2/models/{self.deployment}"

    def _read_parameters(self) -> dict[str, Any]:
        response = self._get("")
        return (response.is_success and response.json().get("parameters")) or {}

    def _explain_unready(self) -> Health:
        found = self._read_parameters()
        refused, waiting = (str(found.get(key) or "") for key in ("refused", "waiting"))
        return Health(ready=False, refused=refused, waiting=waiting)

    def _run_smoke_test(self) -> str:
        """Return why all smoke requests fail, or "" if one succeeds or there is no contract.

        Raises:
            HTTPError: The server did not respond in time, which is no evidence about the model.
        """
        said = ""
        for request in self._smoke_requests:
            as_mirrored = {MIRROR_HEADER: "1"}
            answer = self._client.post(f"{self._url}/infer", json=request, headers=as_mirrored)
            # The key is invented, so its features may violate the contract. The store responded,
            # and the server has tested the model itself.
            is_rejected = answer.status_code == httpx.codes.UNPROCESSABLE_ENTITY
            if answer.is_success or (is_rejected and self._has_views):
                return ""
            said = said or f"its test request failed with HTTP {answer.status_code}: {answer.text}"
        return said[:MAX_REASON_LENGTH]

    def _replace_taken_ports(self) -> None:
        """Replace any port that another process took while the server was down."""
        ports = self._ports
        for name in ("http", "metrics"):
            if not is_free(getattr(ports, name)):
                self._config.pool.release(getattr(ports, name))
                ports = replace(ports, **{name: self._config.pool.acquire()})
        self._ports = ports


class Relay(ModelServer):
    """The relay to a user's own server. It sends the test request itself."""

    identity = ""
    """What the latest health check has found behind the URL."""

    @override
    def health(self) -> Health:
        """See `Program.health`. A relay stays ready while its server is down, but reports that."""
        health = super().health()
        with suppress(httpx.HTTPError, ValueError):
            found = self._read_parameters() if health.ready else {}
            self.identity = str(found.get("identity") or self.identity)
            if waiting := found.get("waiting"):
                return Health(ready=False, waiting=str(waiting))
        return health

    @override
    def get_identity(self) -> str:
        """See `ModelServer.get_identity`."""
        return self.identity

    def read_problem(self) -> str:
        """Return the cause of the latest failed request. A rollback can precede the next check."""
        with suppress(httpx.HTTPError, ValueError):
            found = (
                self._client.get(self._url, timeout=PROBLEM_SECONDS).json().get("parameters", {})
            )
            return str(found.get("waiting") or found.get("problem") or "")[:MAX_REASON_LENGTH]
        return ""

    @override
    def _find_model(self) -> Path | None:
        sample = self.revision.server and self.revision.server.sample
        if not sample:
            return None
        return self._config.resolve(Revision(name=f"{self.revision.name}'s sample", uri=sample))

    @override
    def _find_credentials(self) -> Path | None:
        assert self.revision.server is not None
        return check_server(self.revision.server, self._config.folder)

    @override
    def _read_interface(self) -> None:
        text = self._read_parameters().get("interface", "")
        self.interface = ModelInterface.model_validate_json(text)


def check_server(server: Server, home: Path) -> Path | None:
    """Check that local mode can relay to a server, and return the folder of its credentials.

    Raises:
        SpecError: The server is an image, or its credentials are missing.
    """
    if server.image:
        raise SpecError(
            "spec.model.image: local mode cannot run images",
            hint="start the container yourself, and replace `image` and `port` with its `url`",
            code="ImageNeedsCluster",
        )
    if not server.secret_name:
        return None
    folder = home.absolute() / "secrets" / server.secret_name
    if not any(file.is_file() for file in folder.glob("[!.]*")):
        raise SpecError(
            f"spec.model.secretName: {folder} has no files",
            hint="in local mode, create this directory with one file for each key of the Secret",
            code="MissingSecret",
        )
    return folder


def health_timeout(missed: int) -> float:
    """Return the timeout of the next health check, after `missed` consecutive timeouts.

    The last check before a server counts as hung gets the full client timeout. A server that is
    only overloaded responds within that time, and no other server would take over its requests.
    """
    last_chance = missed % MISSES_HUNG == MISSES_HUNG - 1
    return USER_TIMEOUT_SECONDS if last_chance else scale_timeout(TIMEOUT_SECONDS)


def _acquire_ports(pool: PortPool) -> ModelServerPorts:
    return ModelServerPorts(http=pool.acquire(), metrics=pool.acquire())


def _load_profile(model: Path) -> Profile | None:
    """Load the training data profile, if readable. It makes smoke test rows plausible."""
    try:
        return Profile.model_validate_json((model / PROFILE).read_bytes())
    except (OSError, ValidationError):
        return None


def _load_objective(model: Path) -> Objective | None:
    """Load the objective without hashing the model's files, which its server verifies."""
    try:
        return read_objective(ModelPackage(folder=model, manifest=read_manifest(model)))
    except (OSError, ValueError, PackageError):
        return None


def _load_views(model: Path) -> PackagedViews | None:
    file = model / VIEWS
    return PackagedViews.model_validate_json(file.read_bytes()) if file.exists() else None


def _load_digest(model: Path) -> str:
    try:
        return read_manifest(model).digest
    except (OSError, PackageError):
        return ""


def _load_segments(model: Path) -> tuple[SegmentColumn, ...]:
    """Load the segments, if any. Old packages have none, and the server rejects a corrupt file."""
    try:
        return Segments.model_validate_json((model / SEGMENTS).read_bytes()).columns
    except (OSError, ValidationError):
        return ()


@dataclass(slots=True)
class RunningServer:
    """A model server with its supervisor and its shutdown progress."""

    server: ModelServer
    supervisor: Supervisor
    unrouted_at: float | None = None
    """When Envoy first reported no route to this revision after it became unwanted."""
    stopping: bool = False


class ModelServers:
    """Model servers by revision name. Not thread-safe: the engine holds a lock around it."""

    def __init__(self, config: ModelServerConfig, changed: Callable[[], None]) -> None:
        self._config = config
        self._changed = changed
        self._servers: dict[str, RunningServer] = {}

    def start_missing(self, wanted: Mapping[str, tuple[str, Revision]]) -> None:
        """Start every desired revision that is not running. One that is stopping restarts later.

        Raises:
            ServingEngineError: There are no free ports.
        """
        for name, (deployment, revision) in wanted.items():
            if name in self._servers:
                self._servers[name].unrouted_at = None
                continue
            self._supervise(self._build(deployment, revision))

    def adopt(self) -> None:
        """Supervise the servers that an earlier controller has left, and remove the rest."""
        for folder in self._config.folder.glob("servers/*"):
            log = self._config.folder / "logs" / f"{folder.name}.log"
            process = Process.adopt(folder / PID_FILE, log)
            if process and (server := self._read_adopted(folder, process)):
                self._supervise(server)
            else:
                shutil.rmtree(folder, ignore_errors=True)

    def _read_adopted(self, folder: Path, process: Process) -> ModelServer | None:
        try:
            server = self._build(*_OWNER.validate_json((folder / _OWNER_FILE).read_bytes()))
            server.adopt(process)
        except (OSError, ValueError, LookupError):
            process.close()
            return None
        return server

    def _build(self, deployment: str, revision: Revision) -> ModelServer:
        return (Relay if revision.server else ModelServer)(self._config, deployment, revision)

    def _supervise(self, server: ModelServer) -> None:
        supervisor = server.supervisor(self._changed)
        self._servers[server.revision.name] = RunningServer(server=server, supervisor=supervisor)
        supervisor.start()

    def is_starting(self, name: str) -> bool:
        """Return whether a server is running, and has not responded to a health check yet."""
        state = self._servers[name].supervisor.state if name in self._servers else None
        return bool(state and not (state.answered or state.failed or state.waiting or state.ends))

    def unwanted(self, wanted: Mapping[str, object]) -> dict[str, RunningServer]:
        """Return the servers that are no longer desired and are not stopping yet."""
        return {
            name: member
            for name, member in self._servers.items()
            if name not in wanted and not member.stopping
        }

    def stop(self, name: str) -> None:
        """Request that a server stops."""
        member = self._servers[name]
        member.stopping = True
        member.supervisor.stop()

    def stop_failed(self, name: str) -> None:
        """Stop a server that has failed permanently, so that a new one replaces it."""
        member = self._servers.get(name)
        if member is not None and member.supervisor.state.failed:
            self.stop(name)

    def remove_stopped(self) -> None:
        """Clean up the servers that have finished stopping."""
        for name, member in list(self._servers.items()):
            if member.stopping and member.supervisor.has_stopped:
                member.supervisor.join()
                member.server.close()
                del self._servers[name]

    def ports(self) -> dict[str, int]:
        """Return the HTTP port of every server that Envoy may send requests to."""
        return {n: m.server.port for n, m in self._servers.items() if not m.stopping}

    def states(self, deployment: str) -> dict[str, ProgramState]:
        """Return the state of each server of a deployment that is not stopping."""
        return {
            name: member.supervisor.state
            for name, member in self._servers.items()
            if member.server.deployment == deployment and not member.stopping
        }

    def find_interface(self, name: str) -> ModelInterface | None:
        """Return the interface of a revision, once its server has passed a smoke test."""
        member = self._servers.get(name)
        return member.server.interface if member else None

    def read_problems(self, names: Iterable[str]) -> dict[str, str]:
        """Return the cause of the latest failure of each of these revisions that is a relay."""
        servers = ((name, self._servers[name].server) for name in names)
        found = {name: one.read_problem() for name, one in servers if isinstance(one, Relay)}
        return {name: problem for name, problem in found.items() if problem}

    def get_identities(self, names: Iterable[str]) -> dict[str, str]:
        """Return `ServingStatus.identities` for these revisions."""
        return {name: one for name in names if (one := self._servers[name].server.get_identity())}

    def ready(self) -> frozenset[str]:
        """Return the revisions that are ready."""
        running = ((n, m) for n, m in self._servers.items() if not m.stopping)
        return frozenset(name for name, member in running if member.supervisor.state.ready)

    @property
    def stopping(self) -> bool:
        """Whether any server is still stopping."""
        return any(member.stopping for member in self._servers.values())

    def close(self) -> None:
        """Stop all servers concurrently, and wait for them to exit."""
        for name in self._servers:
            self.stop(name)
        for member in self._servers.values():
            member.supervisor.join()
            member.server.close()
        self._servers.clear()


def seconds_since(moment: float | None) -> float:
    """Return the seconds since a monotonic timestamp, or 0 for None."""
    return 0.0 if moment is None else time.monotonic() - moment
