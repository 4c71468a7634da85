"""Opens the sessions of many users in one Pod, each with the user's own rights."""

from collections.abc import Collection, Sequence
from pathlib import Path

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import LoginError
from sluice_kube.login import find_pod_server
from sluice_kube.resources import NAMESPACE, name_of

from sluice.services.installation.cluster_services import OPTIONS
from sluice.services.installation.namespace_finder import NamespaceFinder
from sluice.services.installation.target import Backends, Session, Target


class PodSessions:
    """Creates targets that share connections to the API server, but no credentials.

    Args:
        account: The folder with the ServiceAccount's `ca.crt`, and its `token` if it needs one.
        namespace: The namespace of the installation.
        namespaces: The namespaces to serve. If empty, all are served, and the ServiceAccount lists
            their names.
        backends: The installation's other services.

    Raises:
        LoginError: This process does not run in a Pod.
    """

    def __init__(
        self, account: Path, namespace: str, namespaces: Collection[str], backends: Backends
    ) -> None:
        self._anonymous = KubernetesClient(find_pod_server(account), OPTIONS)
        self._token_file = account / "token"
        self._namespaces, self._backends = frozenset(namespaces), backends
        self._default = namespace if namespace in namespaces or not namespaces else min(namespaces)
        self._finder = NamespaceFinder(lambda: self._namespaces or self._list_namespaces())

    def use_token(self, token: str) -> Target:
        """Return a target that sends a user's bearer token."""
        return self._build_target([("Authorization", f"Bearer {token}")])

    def impersonate(self, user: str, groups: Sequence[str]) -> Target:
        """Return a target that acts as a user whom the caller has authenticated.

        Raises:
            LoginError: The ServiceAccount's token is not mounted.
        """
        memberships = (("Impersonate-Group", one) for one in groups)
        return self._build_target(
            [self._read_own_login(), ("Impersonate-User", user), *memberships]
        )

    def _build_target(self, headers: Sequence[tuple[str, str]]) -> Target:
        session = Session(
            api=self._anonymous.with_credentials(headers),
            namespace=self._default,
            finder=self._finder,
            namespaces=self._namespaces,
            backends=self._backends,
        )
        return Target(session=session)

    def _list_namespaces(self) -> list[str]:
        api = self._anonymous.with_credentials([self._read_own_login()])
        return [name_of(one) for one in api.list_metadata(NAMESPACE)]

    def _read_own_login(self) -> tuple[str, str]:
        try:  # read each time, because the kubelet renews it
            return "Authorization", f"Bearer {self._token_file.read_text().strip()}"
        except OSError as error:
            raise LoginError(
                f"cannot read the ServiceAccount's token in {self._token_file}: {error.strerror}",
                hint="mount it in the Pod",
                code="CredentialsUnavailable",
            ) from error
