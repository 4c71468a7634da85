"""The Envoy of the double: Seldon's data plane."""

import itertools
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

import httpx
from sluice_core.local.process import Process
from sluice_operator.backend.local.envoy import parse_clusters, write_watched_json
from sluice_operator.backend.local.free_ports import PortPool

from support.eventually import START_SECONDS, eventually
from support.seldon_double import envoy_table
from support.seldon_double.envoy_table import ADMIN, DATA, MIRROR, Address, Addresses
from support.seldon_double.release import Release
from support.seldon_double.scheduler import Route

IN_FORCE_SECONDS = 0.5
EVERYWHERE = "0.0.0.0"
"""For a Pod, which has an address of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """Where an Envoy listens, and its executable."""

    program: str
    listening: Mapping[str, Address]

    @classmethod
    def here(cls, program: str, pool: PortPool) -> Self:
        """Listen on loopback only."""
        ports = {name: ("127.0.0.1", pool.acquire()) for name in (DATA, MIRROR, ADMIN)}
        return cls(program=program, listening=ports)

    @classmethod
    def of_pod(cls, program: str = "/usr/local/bin/envoy") -> Self:
        """Listen on the ports of Seldon's Envoy."""
        ports = {DATA: (EVERYWHERE, 9000), MIRROR: ("127.0.0.1", 9001), ADMIN: (EVERYWHERE, 9003)}
        return cls(program=program, listening=ports)


class Mesh:
    """One Envoy process, which keeps its last configuration."""

    def __init__(self, folder: Path, release: Release, site: Site) -> None:
        self._folder = folder / "envoy"
        self._log = folder / "logs" / "envoy.log"
        self._release = release
        self._site = site
        self._table: list[Route] = []
        self._versions = itertools.count(1)
        self._client = httpx.Client(base_url=self.admin_url, timeout=5, trust_env=False)

    @property
    def url(self) -> str:
        """Where users send their requests."""
        return self._url(DATA)

    @property
    def admin_url(self) -> str:
        """Envoy's admin URL."""
        return self._url(ADMIN)

    def start(self) -> None:
        """Start without routes, and return once it listens."""
        self._write_clusters([[]], {})
        self._write_routes([])
        file = self._folder / "bootstrap.json"
        write_watched_json(file, envoy_table.bootstrap(self._folder, self._site.listening))
        options = ("--disable-hot-restart", "--concurrency", "1", "--log-level", "warning")
        self._process = Process((self._site.program, "-c", str(file), *options), self._log)
        eventually(self._listens, within=START_SECONDS)

    def publish(self, routes: Iterable[Route], servers: Addresses) -> None:
        """Old clusters are removed one pass later, so no route references an unknown cluster."""
        table = list(routes)
        wanted = self._write_clusters([self._table, table], servers)
        eventually(lambda: wanted <= self._clusters())
        self._await(self._write_routes(table))
        self._table = table

    def close(self) -> None:
        """Stop the process."""
        self._client.close()
        self._process.close(grace_seconds=0)

    def _url(self, name: str) -> str:
        return f"http://127.0.0.1:{self._site.listening[name][1]}"

    def _write_clusters(self, tables: list[list[Route]], servers: Addresses) -> frozenset[str]:
        mirror = self._site.listening[MIRROR]
        content = envoy_table.cluster_table(tables, self._release, servers, mirror)
        self._replace(self._folder / "clusters" / "clusters.json", content)
        return frozenset(cluster["name"] for cluster in content["resources"])

    def _write_routes(self, table: list[Route]) -> str:
        """Write the routes, and return the version that clients will get."""
        mirror = envoy_table.mirror_table(table, self._release)
        self._replace(envoy_table.table_file(self._folder, MIRROR), mirror)
        data = envoy_table.data_table(table, self._release)
        return self._replace(envoy_table.table_file(self._folder, DATA), data)

    def _await(self, version: str) -> None:
        """Wait until the routes are in effect. Envoy rejects routes whose weights are all zero."""
        deadline = time.monotonic() + IN_FORCE_SECONDS
        query = {"resource": "dynamic_route_configs", "mask": "version_info"}
        while time.monotonic() < deadline:
            dump = self._client.get("/config_dump", params=query).json()
            if version in {config.get("version_info") for config in dump.get("configs", ())}:
                return
            time.sleep(0.005)

    def _replace(self, file: Path, content: dict[str, Any]) -> str:
        """Each version has a number, so that a reader of Envoy's report can detect a new one."""
        version = str(next(self._versions))
        write_watched_json(file, {"version_info": version, **content})
        return version

    def _clusters(self) -> frozenset[str]:
        query = {"resource": "dynamic_active_clusters", "mask": "cluster.name"}
        return parse_clusters(self._client.get("/config_dump", params=query).json())

    def _listens(self) -> bool:
        assert not self._process.ended(), self._log.read_text()[-2000:]
        try:
            return self._client.get("/ready").status_code == httpx.codes.OK
        except httpx.HTTPError:
            return False
