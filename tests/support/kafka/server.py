"""Runs Kafka on loopback: one broker for a whole test run, and others that a test may kill."""

import fcntl
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import cache
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, generate_private_key
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from support.eventually import eventually
from support.kafka.broker import PASSWORD, TIMEOUT_SECONDS, USERNAME, Broker
from support.kafka.install import CACHE, find_jars
from support.serving.process import free_ports
from support.spark.install import find_java, install_once
from support.tiers import require_integration

JAVA_OPTIONS = (
    "-Xmx512m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:-UsePerfData",
    "-Djava.net.preferIPv4Stack=true",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
)
SECURE_LISTENERS = ("SSL", "SASL_SSL", "SASL_PLAINTEXT")
SETTINGS = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners={listeners},CONTROLLER://127.0.0.1:{controller}
advertised.listeners={listeners}
log.dirs={folder}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
transaction.abort.timed.out.transaction.cleanup.interval.ms=1000
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=1000
num.network.threads=1
num.io.threads=2
background.threads=2
# tests write records with old timestamps
log.retention.ms=-1
log.roll.ms=3153600000000
log.index.size.max.bytes=1048576
log.cleaner.dedupe.buffer.size=2097152
log.cleaner.backoff.ms=500
"""
SECURE_SETTINGS = """\
listener.security.protocol.map={protocols},CONTROLLER:PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location={folder}/keystore.pem
ssl.truststore.type=PEM
ssl.truststore.location={folder}/certificate.pem
listener.name.ssl.ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
connection.failed.authentication.delay.ms=0
"""
LOGIN_MODULES = {
    "plain": f'plain.PlainLoginModule required user_{USERNAME}="{PASSWORD}"',
    "scram-sha-256": "scram.ScramLoginModule required",
    "scram-sha-512": "scram.ScramLoginModule required",
    # It checks the expiry and the scope of unsigned tokens.
    "oauthbearer": 'oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="b" '
    'unsecuredValidatorRequiredScope="kafka"',
}


class BrokerProcess(Broker):
    """A broker that can be killed, and restarted with its data on the same port.

    Like Kafka by default, it creates unknown topics for clients that allow that.
    """

    def __init__(self, folder: Path, *, secure: bool = False, host: str = "127.0.0.1") -> None:
        require_integration("Kafka")
        names = ("PLAINTEXT", *(SECURE_LISTENERS if secure else ()))
        self.controller, *ports = free_ports(len(names) + 1)
        super().__init__(f"{host}:{ports[0]}")
        self.folder, self._endpoint = folder, (host, ports[0])
        self.process: subprocess.Popen[bytes] | None = None
        listeners = ",".join(f"{n}://{host}:{p}" for n, p in zip(names, ports, strict=True))
        text = SETTINGS.format(folder=folder, controller=self.controller, listeners=listeners)
        shutil.copytree(_find_empty_storage(), folder / "data")
        (folder / "server.properties").write_text(text + (_secure(folder) if secure else ""))

    def start(self) -> None:
        """Start it, and wait until it responds."""
        self.launch()
        self.wait_until_ready()

    def launch(self) -> None:
        command = _build_command("kafka.Kafka", str(self.folder / "server.properties"))
        with (self.folder / "kafka.log").open("a") as log:
            leash = ["setpriv", "--pdeathsig", "KILL"]
            self.process = subprocess.Popen([*leash, *command], stdout=log, stderr=log)

    def wait_until_ready(self) -> None:
        eventually(self._is_listening, 2 * TIMEOUT_SECONDS, every=0.1)
        self.list_topics()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def _is_listening(self) -> bool:
        if self.process and self.process.poll() is not None:
            raise RuntimeError(f"Kafka exited:\n{(self.folder / 'kafka.log').read_text()[-3000:]}")
        with socket.socket() as probe:
            return probe.connect_ex(self._endpoint) == 0


@contextmanager
def run_broker(*, secure: bool = False, host: str = "127.0.0.1") -> Iterator[BrokerProcess]:
    """Run a broker until the block ends. Unless the test kills it, use `shared_broker`.

    For Pods, `host` is this machine's end of the link to the test node.
    """
    with tempfile.TemporaryDirectory(prefix="sluice-kafka-") as folder:
        broker = BrokerProcess(Path(folder), secure=secure, host=host)
        try:
            broker.start()
            yield broker
        finally:
            broker.kill()


@cache
def shared_broker() -> Broker:
    """Return the broker of this test run, or the one at `SLUICE_TEST_KAFKA`."""
    require_integration("Kafka")
    if address := os.environ.get("SLUICE_TEST_KAFKA"):
        return Broker(address)
    run = os.environ.get("PYTEST_XDIST_TESTRUNUID")
    if run is None:
        return Broker(_start_until_exit(os.getpid()))
    with Path(tempfile.gettempdir(), f"sluice-kafka-{run}").open("a+") as note:
        fcntl.flock(note, fcntl.LOCK_EX)
        note.seek(0)
        if not (address := note.read()):
            # a worker can exit before the others, so the broker follows xdist's main process
            note.write(address := _start_until_exit(os.getppid()))
    return Broker(address)


def _start_until_exit(owner: int) -> str:
    command = [sys.executable, "-m", "support.kafka", str(owner)]
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
    with tempfile.TemporaryFile("w+") as log:
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": log}
        keeper = subprocess.Popen(command, env=environment, text=True, **pipes)
        _keepers.append(keeper)
        line = keeper.stdout.readline()
        log.seek(0)
        assert line, log.read()
    return line.split()[0]


_keepers: list[subprocess.Popen[str]] = []
"""Keeps the objects alive, because Python warns when it collects a running process."""


def _build_command(*arguments: str) -> list[str]:
    return [str(find_java() / "bin/java"), *JAVA_OPTIONS, "-cp", f"{find_jars()}/*", *arguments]


def _find_empty_storage() -> Path:
    """Return a formatted data folder. It is cached, because formatting takes 2 CPU seconds."""

    def create(folder: Path) -> None:
        folder.mkdir()
        text = SETTINGS.format(folder=folder, controller=2, listeners="PLAINTEXT://127.0.0.1:1")
        (folder / "server.properties").write_text(text)
        format_storage(folder)

    return install_once(CACHE / f"storage-of-{find_jars().name}", create) / "data"


def format_storage(folder: Path) -> None:
    """Create the data folder that the folder's `server.properties` names."""
    options = ["--config", str(folder / "server.properties"), "-t", "c2x1aWNlLXRlc3RzLTAwMQ"]
    for bits in (256, 512):
        options += ["--add-scram", f"SCRAM-SHA-{bits}=[name={USERNAME},password={PASSWORD}]"]
    command = _build_command("kafka.tools.StorageTool", "format", *options)
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def _secure(folder: Path) -> str:
    """Write a key and a certificate, and return the settings for TLS and SASL."""
    key, now = generate_private_key(SECP256R1()), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "kafka")])
    host = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=30))
        .add_extension(host, critical=False)
        .sign(key, SHA256())
        .public_bytes(Encoding.PEM)
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "certificate.pem").write_bytes(certificate)
    (folder / "key.pem").write_bytes(private)
    (folder / "keystore.pem").write_bytes(private + certificate)
    protocols = ",".join(f"{one}:{one}" for one in ("PLAINTEXT", *SECURE_LISTENERS))
    return SECURE_SETTINGS.format(folder=folder, protocols=protocols) + "".join(
        f"listener.name.{listener}.{mechanism}.sasl.jaas.config="
        f"org.apache.kafka.common.security.{module};\n"
        for listener in ("sasl_ssl", "sasl_plaintext")
        for mechanism, module in LOGIN_MODULES.items()
    )
