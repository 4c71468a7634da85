"""A user's rights in local mode."""

from functools import cached_property

from sluice_core.errors import DamagedError, SpecError
from sluice_core.user import find_user
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import Kind, Object
from sluice_operator.local_mode.home import NAMESPACE
from typing_extensions import override

from sluice.services.installation.access import Access, Right
from sluice.services.installation.home import open_home
from sluice.services.installation.target import Target


class LocalAccess(Access):
    """The user may do everything, and the only namespace is `default`."""

    @cached_property
    @override
    def user(self) -> str:
        return find_user()

    @cached_property
    @override
    def namespaces(self) -> tuple[str, ...]:
        return (NAMESPACE,)

    @override
    def select(self, namespace: str) -> Target:
        if namespace != NAMESPACE:
            raise SpecError(
                f"local mode has only the namespace {NAMESPACE}", code="NamespaceNotFound"
            )
        return self.target

    @override
    def list_objects(self, kind: Kind, namespace: str = "") -> list[Object]:
        target = self.select(namespace or NAMESPACE)
        return list(open_home(target.home).objects.list(kind, NAMESPACE))

    @override
    def list_readable(self, kind: Kind, namespace: str, problems: list[str]) -> list[Object]:
        objects, found = open_home(self.select(namespace or NAMESPACE).home).objects, []
        for key in objects.keys(kind, NAMESPACE):
            try:
                found.append(objects.get(kind, *key))
            except (DamagedError, UnavailableError) as error:
                problems.append(str(error))
        return [body for body in found if body]

    @override
    def list_denied(self, kind: Kind, namespace: str = "") -> list[str]:
        return []

    @override
    def _has_right(self, right: Right, namespace: str, name: str) -> bool:
        return True
