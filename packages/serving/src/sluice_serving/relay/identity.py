"""Reports which model runs behind the URL. The operator remembers it, and compares it."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from prometheus_client import Gauge
from sluice_package.extraction import Expression, UnreadableBodyError

from sluice_serving.metrics import LABELS
from sluice_serving.predictor import Predictions
from sluice_serving.relay.settings import IdentitySettings
from sluice_serving.settings import RuntimeSettings

IDENTITY = Gauge(
    "sluice_relay_identity", "Time since which the server has this identity", (*LABELS, "cause")
)
_PLAIN = re.compile(r"[\w.+:/-]{0,40}", re.ASCII)


class Identity:
    """The latest version that the server has named, and a digest of its answers to the probes."""

    def __init__(self, given: IdentitySettings, settings: RuntimeSettings) -> None:
        self._header = given.header.lower().encode()
        self._field = Expression("identity.field", given.field) if given.field else None
        self._labels = settings.deployment, settings.revision
        self.has_version = bool(given.header or given.field)
        self._is_wanted = self.has_version or bool(given.probes)
        self._version = self.digest = ""
        self.published = ""
        """`VERSION#DIGEST`, in which an unknown part is empty."""

    def note_version(self, headers: Mapping[bytes, bytes], document: Any) -> None:
        """Keep the version of a successful response, if it has one."""
        if self._header:
            self._version = headers.get(self._header, b"").decode("latin-1") or self._version
        elif self._field and document is not None:
            with suppress(UnreadableBodyError):
                self._version = str(self._field.select(document))

    def publish(self) -> None:
        """Update the metadata and the metric."""
        version = self._version if _PLAIN.fullmatch(self._version) else _hash(self._version)
        if self._is_wanted and (text := f"{version}#{self.digest}") != self.published:
            self.published = text
            IDENTITY.clear()
            IDENTITY.labels(*self._labels, text).set_to_current_time()


def digest_predictions(answers: Sequence[Predictions]) -> str:
    """Return a digest without the last digits, which differ between processors."""
    values = (value for one in answers for value in (*one.predictions, *(one.confidences or ())))
    return _hash([one if isinstance(one, str) else f"{one:.3g}" for one in values])


def _hash(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:12]
