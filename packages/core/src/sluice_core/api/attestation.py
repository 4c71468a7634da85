"""ModelAttestation: evidence about a model package that can be verified without trust."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_core.api.base import ApiModel, ObjectMeta
from sluice_core.api.scalars import Digest

MAX_CONTENT = 1_000_000
"""Characters. etcd stores objects of up to 1.5 MiB."""


class AttestationType(StrEnum):
    """What an attestation contains."""

    PACKAGE = "Package"
    """The package's manifest, metrics and lineage, which are checked against the digest."""
    SIGNATURE = "Signature"
    """A signature of the package, which is checked against the policy's Package keys."""
    STAGE = "Stage"
    """The signed result of a rollout, which is checked against the policy's Stage keys."""


class AttestationSpec(ApiModel):
    """The evidence. Immutable."""

    digest: Digest
    """Digest of the model package."""
    type: AttestationType
    """What `content` contains."""
    content: Annotated[str, Field(min_length=1, max_length=MAX_CONTENT, repr=False)]
    """The evidence as JSON text."""


class ModelAttestation(ApiModel):
    """Evidence about one model package. The operator verifies it, so any editor may create it."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["ModelAttestation"]
    metadata: ObjectMeta
    spec: AttestationSpec
