"""The names of objects as `sluice apply` prints them and `sluice delete` accepts them."""

from typing import Final

from sluice_core.api.v1alpha1 import TemplateKind
from sluice_core.errors import SpecError

DEPLOYMENT: Final = "modeldeployment"
_TEMPLATES: Final = {kind.lower(): kind for kind in TemplateKind}


def parse_object_name(name: str) -> tuple[TemplateKind | None, str]:
    """Split `KIND/NAME` or `NAME`. The kind is None for a ModelDeployment.

    Raises:
        SpecError: The kind is unknown.
    """
    kind, _, plain = name.rpartition("/")
    if kind.lower() not in {"", DEPLOYMENT, *_TEMPLATES}:
        known = ", ".join((DEPLOYMENT, *_TEMPLATES))
        raise SpecError(f"{name}: unknown kind {kind!r}; use one of {known}", code="UnknownKind")
    return _TEMPLATES.get(kind.lower()), plain
