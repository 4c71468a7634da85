"""Stores a token file in a state directory or in a Secret. Concurrent edits are never lost."""

import base64
import errno
import fcntl
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from sluice_kube.errors import AlreadyExistsError, ConflictError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import SECRET, Object
from sluice_operator.local_mode.gateway_sync import read_token_file
from sluice_operator.local_mode.home import Home
from sluice_package.atomic_write import write_atomically

Edit = Callable[[bytes], bytes]
RETRIES = 10


@dataclass(frozen=True, slots=True)
class FileStore:
    """A token file in the local state directory."""

    home: Home
    path: Path

    def describe(self) -> str:
        """Return the location, for use in messages."""
        return str(self.path)

    def read(self) -> bytes:
        """Return the contents, or empty bytes if the file does not exist."""
        return read_token_file(self.path) or b""

    def update(self, edit: Edit) -> None:
        """Edit the file under a lock. A symbolic link is preserved."""
        self.home.create()
        self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with self.path.with_name(".lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            before = self.read()
            content = edit(before)
            try:
                write_atomically(self.path.resolve(), content)
            except OSError as error:
                if error.errno not in {errno.ENOSPC, errno.EDQUOT} or len(content) > len(before):
                    raise
                self._overwrite(content)

    def _overwrite(self, content: bytes) -> None:
        """Overwrite the file in place, so that a full disk cannot prevent revoking a token."""
        with self.path.open("r+b") as file:
            file.write(content)
            file.truncate()
            os.fsync(file.fileno())


@dataclass(frozen=True, slots=True)
class SecretStore:
    """A token file in a Kubernetes Secret."""

    cluster: KubernetesApi
    namespace: str
    name: str
    key: str

    def describe(self) -> str:
        """Return the location, for use in messages."""
        return f"Secret {self.namespace}/{self.name}, key {self.key}"

    def read(self) -> bytes:
        """Return the contents, or empty bytes if the Secret or key does not exist."""
        return self._decode(self.cluster.get(SECRET, self.namespace, self.name) or {})

    def update(self, edit: Edit) -> None:
        """Edit the key, creating the Secret if needed. Other keys are preserved."""
        for _ in range(RETRIES):
            with suppress(ConflictError, AlreadyExistsError):
                self._write(edit)
                return
        self._write(edit)

    def _write(self, edit: Edit) -> None:
        found = self.cluster.get(SECRET, self.namespace, self.name)
        data = {self.key: base64.b64encode(edit(self._decode(found or {}))).decode()}
        if found is not None:
            self.cluster.replace(SECRET, {**found, "data": (found.get("data") or {}) | data})
            return
        metadata = {"namespace": self.namespace, "name": self.name}
        self.cluster.create(
            SECRET, {"apiVersion": "v1", "kind": SECRET.kind, "metadata": metadata, "data": data}
        )

    def _decode(self, secret: Object) -> bytes:
        return base64.b64decode((secret.get("data") or {}).get(self.key, ""))
