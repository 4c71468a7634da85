"""A real S3 server on loopback: rclone serves a folder, and requires signed requests."""

import socket
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from sluice_core.local.process import Process

from support.eventually import eventually
from support.serving.process import free_ports

RCLONE = Path(sys.executable).with_name("rclone")
"""Installed in the test environment."""
KEY, SECRET = "sluice-test", "not-a-secret"


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectStore:
    """A running server; each folder in its root is a bucket, each file below an object."""

    root: Path
    endpoint: str

    @property
    def environment(self) -> Mapping[str, str]:
        """What an S3 client reads to find the server and to sign."""
        return {
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_DEFAULT_REGION": "us-east-1",
        }

    def put(self, bucket: str, key: str, content: bytes) -> str:
        """Store an object in a bucket, and return its URI."""
        path = self.root / bucket / key
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        return f"s3://{bucket}/{key}"


@contextmanager
def object_store(folder: Path) -> Iterator[ObjectStore]:
    """A server on the folder, until the block ends."""
    root, port = folder / "buckets", free_ports(1)[0]
    root.mkdir(parents=True)
    address = f"127.0.0.1:{port}"
    # a file that a test changes in place is seen immediately; with zero, rclone would clean its
    # caches in a busy loop
    options = ["--auth-key", f"{KEY},{SECRET}", "--addr", address, "--dir-cache-time", "1ms"]
    command = [str(RCLONE), "serve", "s3", *options, "--config", str(folder / "none"), str(root)]
    process = Process(command, folder / "rclone.log")
    try:
        eventually(lambda: not process.ended() and _listens(port))
        yield ObjectStore(root=root, endpoint=f"http://{address}")
    finally:
        process.close()
        # MLflow's cached client would send the next test's requests to this port
        if module := sys.modules.get("mlflow.store.artifact.s3_artifact_repo"):
            module._cached_get_s3_client.cache_clear()


def _listens(port: int) -> bool:
    with closing(socket.socket()) as one:
        return one.connect_ex(("127.0.0.1", port)) == 0
