"""The names of objects as `sluice apply` prints them and `sluice delete` accepts them."""

from typing import Final

from sluice_core.api.v1alpha1 import TemplateKind
from sluice_core.errors import SpecError
from sluice_kube.resources import Kind

from sluice.services.installation.governance_objects import KINDS

DEPLOYMENT: Final = "modeldeployment"
_OTHERS: Final[dict[str, TemplateKind | Kind]] = {
    **{kind.lower(): kind for kind in TemplateKind},
    **{name.lower(): kind for name, kind in KINDS.items()},
}


def parse_object_name(name: str) -> tuple[TemplateKind | Kind | None, str]:
    """Split `KIND/NAME` or `NAME`. The kind is None for a ModelDeployment.

    Raises:
        SpecError: The kind is unknown.
    """
    kind, _, plain = name.rpartition("/")
    if kind.lower() not in {"", DEPLOYMENT, *_OTHERS}:
        known = ", ".join((DEPLOYMENT, *_OTHERS))
        raise SpecError(
            f"{name}: unknown kind {kind!r}", hint=f"use one of {known}", code="UnknownKind"
        )
    return _OTHERS.get(kind.lower()), plain
