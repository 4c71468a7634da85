"""The endpoint in a cluster, where each namespace has its own token and any replica responds."""

import hmac
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from email.message import Message

from sluice_core.controller.leader_election import holder_of
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import LEASE, SECRET
from sluice_ledger.server.errors import HttpError

from sluice_operator.controller.settings import Settings
from sluice_operator.controller.verdict.endpoint import VerdictEndpoint
from sluice_operator.kube.rbac import VERDICT_SECRET

MAX_LEASE_AGE = timedelta(seconds=60)
"""Longer than the Lease's duration, because the time of a renewal is from another node's clock."""


def build_endpoint(settings: Settings, cluster: KubernetesApi) -> VerdictEndpoint:
    """Build the endpoint for `settings.verdict_namespaces`."""

    def list_tokens(namespace: str) -> list[bytes]:
        is_listed = namespace in settings.verdict_namespaces
        secret = cluster.get(SECRET, namespace, VERDICT_SECRET) if is_listed else None
        return [b64decode(one).strip() for one in (secret or {}).get("data", {}).values()]

    def authorize(namespace: str, headers: Message) -> None:
        scheme, _, token = headers.get("authorization", "").partition(" ")
        advice = f"send a token from the Secret {namespace}/{VERDICT_SECRET}"
        if scheme.lower() != "bearer" or not (given := token.strip().encode()):
            raise HttpError(401, f"missing token; {advice}", code="MissingToken")
        if not any(hmac.compare_digest(given, one) for one in list_tokens(namespace)):
            advice += ", and list the namespace in the operator's settings.verdictNamespaces"
            raise HttpError(401, f"invalid token; {advice}", code="InvalidToken")

    def has_leader() -> bool:
        lease = cluster.get(LEASE, settings.lease_namespace, settings.lease_name)
        if lease is None or not holder_of(lease):
            return False
        renewed = datetime.fromisoformat(lease["spec"]["renewTime"])
        return datetime.now(UTC) - renewed < MAX_LEASE_AGE

    return VerdictEndpoint(cluster=cluster, authorize=authorize, has_controller=has_leader)
