"""One entry in the table of RBAC permissions that a controller needs."""

from dataclasses import dataclass

from sluice_kube.resources import (
    Kind,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Permission:
    """Verbs that are used on one kind, or on a subresource of it."""

    kind: Kind
    verbs: tuple[str, ...]
    subresource: str = ""
    lease_only: bool = False
    """Whether the permission is needed only in the operator's own namespace."""

    @property
    def resource(self) -> str:
        """The resource name as it appears in an RBAC rule."""
        return "/".join(filter(None, (self.kind.plural, self.subresource)))
