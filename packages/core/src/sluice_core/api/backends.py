"""The backends that serve models in a cluster, and what each of them supports."""

from collections.abc import Mapping
from enum import Enum, StrEnum, auto

SERVER_PORT = 9000
"""The port of a revision's Service on the Kubernetes backend."""


class Capability(Enum):
    """A feature that only some backends have."""

    GATEWAY = auto()
    """Requests pass Sluice's gateway, which access, fallback, outputs, users and previews need."""
    STREAMS = auto()
    ISOLATION = auto()
    """`backend.isolation: Server`."""
    NAMED_SERVER = auto()
    """`backend.server`."""
    INGRESS = auto()
    """`backend.ingress`."""
    SCALE_DOWN_DELAY = auto()


class BackendType(StrEnum):
    """What serves the model in a cluster."""

    SELDON_V2 = "SeldonV2"
    """Seldon Core 2. An installation with `global.backend: Kubernetes` uses Kubernetes instead."""
    SELDON_V1 = "SeldonV1"
    """Seldon Core 1."""
    KUBERNETES = "Kubernetes"
    """A Deployment for each revision, without Seldon."""
    EXTERNAL = "External"
    """Log-only mode: you serve the model and log its predictions, and Sluice only recommends."""

    def supports(self, capability: Capability) -> bool:
        """Return whether this backend has a feature."""
        return self in CAPABILITIES[capability]


CAPABILITIES: Mapping[Capability, tuple[BackendType, ...]] = {
    Capability.GATEWAY: (BackendType.SELDON_V2, BackendType.KUBERNETES),
    Capability.STREAMS: (BackendType.SELDON_V2, BackendType.KUBERNETES),
    Capability.ISOLATION: (BackendType.SELDON_V2, BackendType.KUBERNETES),
    Capability.NAMED_SERVER: (BackendType.SELDON_V2,),
    Capability.INGRESS: (BackendType.SELDON_V1,),
    Capability.SCALE_DOWN_DELAY: (BackendType.SELDON_V2, BackendType.KUBERNETES),
}


def format_support(capability: Capability, path: str = "self.backend.type") -> str:
    """Return a CEL expression for whether the backend type at `path` has a feature."""
    return f"{path} in {[one.value for one in CAPABILITIES[capability]]}"


def name_server(revision: str) -> str:
    """Return the name of a revision's objects on the Kubernetes backend.

    A Service must start with a letter, and Seldon may use the revision's own name.
    """
    return f"model-{revision}"
