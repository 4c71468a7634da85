"""A Spark master, two workers and a Connect server on loopback."""

import contextlib
import functools
import socket
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import psutil
from sluice_core.local.process import Process, last_error_line

from support.eventually import START_SECONDS, eventually
from support.resources import PROCESS_RESOURCES
from support.serving.process import free_ports
from support.spark.install import find_java, find_spark
from support.tiers import require_integration

HOST = "127.0.0.1"
WORKERS = ("worker-1", "worker-2")
QUICK_JAVA = (
    "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xverify:none"
    " -XX:ReservedCodeCacheSize=240m -XX:MetaspaceSize=512m -Xmn256m -XX:+UseTransparentHugePages"
)
"""Short jobs end before the optimizing compiler pays off. Without it, the default code cache is
too small for Spark. With the default metaspace, loading classes causes full collections."""
SMALL_JOBS = {
    "spark.driver.extraJavaOptions": QUICK_JAVA,
    "spark.executor.extraJavaOptions": QUICK_JAVA,
    "spark.sql.shuffle.partitions": "4",
    "spark.sql.codegen.wholeStage": "false",
}


@dataclass(kw_only=True)
class SparkCluster:
    """Each worker runs one executor with one core, and uses this Python environment."""

    folder: Path
    settings: Mapping[str, str] = field(default_factory=lambda: SMALL_JOBS)
    environment: Mapping[str, str] = field(default_factory=dict)
    """Further variables for all processes."""
    processes: dict[str, Process] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._master_port, self.port = free_ports(2)
        self._master = f"spark://{HOST}:{self._master_port}"
        self.address = f"sc://{HOST}:{self.port}"

    def start(self) -> None:
        """Start all processes, and wait until both executors are registered."""
        master = ("--host", HOST, "--port", str(self._master_port), "--webui-port", "0")
        self._launch("master", "spark-class", "org.apache.spark.deploy.master.Master", *master)
        settings = {
            "spark.connect.grpc.binding.address": HOST,
            "spark.connect.grpc.binding.port": str(self.port),
            "spark.driver.host": HOST,
            "spark.ui.enabled": "false",
            "spark.executor.memory": "1g",
            "spark.locality.wait": "0",
            "spark.executorEnv.PYTHONPATH": str(Path(__file__).parents[2]),
            **self.settings,
        }
        self._launch(
            "server",
            "spark-submit",
            *("--master", self._master),
            *(part for name, value in settings.items() for part in ("--conf", f"{name}={value}")),
            *("--class", "org.apache.spark.sql.connect.service.SparkConnectServer"),
            "spark-internal",
        )
        self._wait_for_port("master", self._master_port)
        for name in WORKERS:
            self.start_worker(name)
        self._wait_for_port("server", self.port)
        self.wait_for_executors(len(WORKERS))

    def start_worker(self, name: str) -> None:
        """Start a worker, which registers with the master."""
        self._launch(
            name,
            *("spark-class", "org.apache.spark.deploy.worker.Worker", "--host", HOST),
            *("--cores", "1", "--memory", "4g", "--webui-port", "0"),
            *("--work-dir", str(self.folder / name), self._master),
        )

    def wait_for_executors(self, count: int) -> None:
        """Wait until this many executors have registered since the start."""
        log = self.folder / "server.log"
        eventually(
            lambda: log.read_text().count("Registered executor") >= count, START_SECONDS, 0.2
        )

    def kill(self, name: str) -> None:
        """Send SIGKILL to a process and all of its descendants, as if its machine had failed."""
        process = self.processes.pop(name)
        children = _list_family(process)
        process.close()
        for child in children:
            with contextlib.suppress(psutil.NoSuchProcess):
                child.kill()

    def stop(self) -> None:
        """Kill all processes."""
        for name in list(self.processes):
            self.kill(name)

    def measure_cpu(self, names: Iterable[str]) -> float:
        """Return the CPU seconds of the named processes that are running, with their children."""
        total, running = 0.0, filter(None, map(self.processes.get, names))
        for member in (one for process in running for one in _list_family(process)):
            with contextlib.suppress(psutil.NoSuchProcess):
                total += sum(member.cpu_times()[:4])
        return total

    def _launch(self, name: str, program: str, *arguments: str) -> None:
        variables = {
            "JAVA_HOME": find_java(),
            "SPARK_HOME": find_spark(),
            "SPARK_SCALA_VERSION": "2.13",
            "SPARK_LOCAL_IP": HOST,
            "SPARK_LOCAL_DIRS": self.folder / f"{name}-local",
            "SPARK_LAUNCHER_OPTS": QUICK_JAVA,
            "SPARK_MASTER_OPTS": f"{QUICK_JAVA} -Dspark.master.rest.enabled=false",
            "SPARK_WORKER_OPTS": QUICK_JAVA,
            "PYSPARK_PYTHON": sys.executable,
            "TZ": "Asia/Kolkata",  # results must not depend on the cluster's time zone
            **self.environment,
        }
        command = [
            *("/usr/bin/env", "-C", str(self.folder)),
            *(f"{variable}={value}" for variable, value in variables.items()),
            *("bash", str(find_spark() / "bin" / program), *arguments),
        ]
        self.processes[name] = Process(command, self.folder / f"{name}.log")

    def _wait_for_port(self, name: str, port: int) -> None:
        def listens() -> bool:
            if self.processes[name].ended():
                raise RuntimeError(f"{name}: {last_error_line(self.folder / f'{name}.log')}")
            with socket.socket() as probe:
                return probe.connect_ex((HOST, port)) == 0

        eventually(listens, START_SECONDS, 0.1)


def _list_family(process: Process) -> list[psutil.Process]:
    with contextlib.suppress(psutil.NoSuchProcess):
        parent = psutil.Process(process.pid)
        return [parent, *parent.children(recursive=True)]
    return []


@contextlib.contextmanager
def spark_cluster(
    settings: Mapping[str, str] = SMALL_JOBS, environment: Mapping[str, str] | None = None
) -> Iterator[SparkCluster]:
    """Run a cluster until the block ends."""
    require_integration("Spark")
    with tempfile.TemporaryDirectory(
        prefix="sluice-cluster-", ignore_cleanup_errors=True
    ) as folder:
        cluster = SparkCluster(
            folder=Path(folder), settings=settings, environment=environment or {}
        )
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.stop()


@functools.cache
def shared_cluster() -> SparkCluster:
    """Return the cluster of this process. Its tests belong in `tests/contracts/spark`."""
    return PROCESS_RESOURCES.enter_context(spark_cluster())
