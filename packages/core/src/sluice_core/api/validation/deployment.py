"""Rules about the name, the backend, the model and the limits of single fields."""

import re
from collections.abc import Collection, Iterable, Iterator

from sluice_core.api.backends import Capability, format_support
from sluice_core.api.scalars import URI
from sluice_core.api.v1alpha1 import BackendType, Ingress, Isolation, ModelDeployment, Spec
from sluice_core.api.validation.rule import Rule


def _isolation_needs_v2(spec: Spec) -> Iterator[str]:
    if spec.backend.isolation is Isolation.SERVER and not spec.backend.type.supports(
        Capability.ISOLATION
    ):
        yield "spec.backend.isolation: Server requires SeldonV2; use Shared, or set type: SeldonV2"


def _server_needs_v2(spec: Spec) -> Iterator[str]:
    if spec.backend.server is not None and not spec.backend.type.supports(Capability.NAMED_SERVER):
        yield "spec.backend.server: this field requires SeldonV2; remove it, or set type: SeldonV2"


def _server_or_isolation(spec: Spec) -> Iterator[str]:
    if spec.backend.server is not None and spec.backend.isolation is Isolation.SERVER:
        yield (
            "spec.backend.server: this field cannot be combined with isolation: Server; remove it,"
            " or set isolation: Shared"
        )


def _ambassador_needs_v1(spec: Spec) -> Iterator[str]:
    backend = spec.backend
    if backend.ingress is Ingress.AMBASSADOR and not backend.type.supports(Capability.INGRESS):
        yield f"spec.backend.ingress: {backend.type} uses its own router; remove this field"


BACKEND = (
    Rule(
        name="backend-never-changes",
        at="spec.backend.type",
        cel=f"self == oldSelf || ({format_support(Capability.GATEWAY, 'self')}"
        f" && {format_support(Capability.GATEWAY, 'oldSelf')})",
        message="the backend type is immutable to or from SeldonV1 and External; create another"
        " ModelDeployment and move your clients to it",
    ),
    Rule(
        name="isolation-needs-v2",
        at="spec.backend",
        cel=f"self.isolation != 'Server' || {format_support(Capability.ISOLATION, 'self.type')}",
        message="isolation: Server requires SeldonV2; use Shared, or set type: SeldonV2",
        check=_isolation_needs_v2,
    ),
    Rule(
        name="server-needs-v2",
        at="spec.backend",
        cel=f"!has(self.server) || {format_support(Capability.NAMED_SERVER, 'self.type')}",
        message="server: this field requires SeldonV2; remove it, or set type: SeldonV2",
        check=_server_needs_v2,
    ),
    Rule(
        name="server-or-isolation",
        at="spec.backend",
        cel="!has(self.server) || self.isolation != 'Server'",
        message="server: this field cannot be combined with isolation: Server; remove it, or set"
        " isolation: Shared",
        check=_server_or_isolation,
    ),
    Rule(
        name="ambassador-needs-v1",
        at="spec.backend",
        cel=f"self.ingress != 'Ambassador' || {format_support(Capability.INGRESS, 'self.type')}",
        message="ingress: only SeldonV1 uses an ingress; remove this field, or set type: SeldonV1",
        check=_ambassador_needs_v1,
    ),
)
MODEL = (
    Rule(
        name="uri-has-a-scheme",
        at="spec.model.uri",
        cel=f"self.matches('{URI}')",
        message="the URI has no scheme; use a URI such as models:/churn/3 or s3://bucket/path",
    ),
    Rule(
        name="sample-has-a-scheme",
        at="spec.model.sample",
        cel=f"self.matches('{URI}')",
        message="the URI has no scheme; use a URI such as s3://bucket/path",
    ),
)
LIMITS = (
    Rule(
        name="sample-rate-is-a-share",
        at="spec.recording.sampleRate",
        cel="double(self) > 0.0 && double(self) <= 1.0",
        message="the share of stored rows must be above 0 and at most 1; use a value such as '0.1'",
    ),
    Rule(
        name="progress-deadline-is-long-enough",
        at="spec.progressDeadline",
        cel="duration(self) >= duration('30s')",
        message="progressDeadline is too short for a model server to start; use at least 30s",
    ),
    Rule(
        name="no-data-limit-is-long-enough",
        at="spec.noDataLimit",
        cel="duration(self) >= duration('10s')",
        message="noDataLimit is too short, because metrics arrive only every few seconds; use at"
        " least 10s",
    ),
)

SERVER_CHARACTERS = 43
"""Pod labels allow a StatefulSet name of 52 characters, and a revision adds nine.

Source: https://github.com/kubernetes/kubernetes/issues/64023
"""
_SERVICE = "^[a-z]"


def _cel_has_service(where: str) -> str:
    """Return CEL for whether the engine names Services after the deployment."""
    return f"({where}.spec.backend.type == 'SeldonV1' || {_cel_has_server(where)})"


def _cel_has_server(where: str) -> str:
    backend, scales = f"{where}.spec.backend", f"has({where}.spec.autoscaling)"
    return f"({backend}.isolation == 'Server' || ({scales} && {backend}.type == 'SeldonV2'))"


NAME = (
    Rule(
        name="name-is-short",
        at="",
        cel="self.metadata.name.size() <= 45",
        message="metadata.name: too long, because other resource names are derived from it; use at"
        " most 45 characters",
    ),
    Rule(
        name="name-is-plain",
        at="",
        cel="self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
        message="metadata.name: not valid in URL paths and resource names; use only lower-case"
        " letters, digits and hyphens, such as churn-eu instead of churn.eu",
    ),
    Rule(
        name="name-fits-a-service",
        at="",
        cel=f"self.metadata.name.matches('{_SERVICE}') || !{_cel_has_service('self')}"
        f" || (oldSelf.hasValue() && {_cel_has_service('oldSelf.value()')})",
        message="metadata.name: must start with a letter, because SeldonV1, isolation: Server and"
        " autoscaling create Services with this name; use a name such as sales-2024 instead of"
        " 2024-sales",
        allows_existing=True,
    ),
    Rule(
        name="name-fits-a-server",
        at="",
        cel=f"self.metadata.name.size() <= {SERVER_CHARACTERS} || !({_cel_has_server('self')})"
        f" || (oldSelf.hasValue() && {_cel_has_server('oldSelf.value()')})",
        message="metadata.name: too long for the StatefulSet that isolation: Server or autoscaling"
        f" creates; use at most {SERVER_CHARACTERS} characters, or isolation: Shared without"
        " autoscaling",
        allows_existing=True,
    ),
)
_FITS_SERVICE, _FITS_SERVER = (rule.message for rule in NAME if rule.allows_existing)


def can_name_server(deployment: str) -> bool:
    """Return whether Seldon can name a Server's objects after the deployment's revisions."""
    return bool(re.match(_SERVICE, deployment)) and len(deployment) <= SERVER_CHARACTERS


def check_name(wanted: ModelDeployment) -> Iterator[str]:
    """Yield the reasons why the engine cannot use the deployment's name."""
    name, backend = wanted.metadata.name, wanted.spec.backend
    scales = wanted.spec.autoscaling is not None and backend.type is BackendType.SELDON_V2
    has_server = scales or backend.isolation is Isolation.SERVER
    has_service = has_server or backend.type is BackendType.SELDON_V1
    if has_service and not re.match(_SERVICE, name):
        yield _FITS_SERVICE
    if has_server and len(name) > SERVER_CHARACTERS:
        yield _FITS_SERVER


def find_invalid_names(
    deployments: Iterable[ModelDeployment], known: Collection[str] = ()
) -> Iterator[str]:
    """Yield a message for each new deployment whose name would be invalid in a cluster.

    The API server rejects such names, except on existing objects. Local mode creates no Services or
    StatefulSets, so it only warns.
    """
    for wanted in deployments:
        if wanted.metadata.name not in known:
            yield from (f"{wanted.metadata.name}: {why}" for why in check_name(wanted))
