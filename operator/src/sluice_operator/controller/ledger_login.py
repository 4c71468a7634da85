"""Opens the ledger of one namespace with the token in a Secret of that namespace."""

import base64

from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import SECRET
from sluice_ledger.errors import LedgerError
from sluice_ledger.http_client import HttpLedger

from sluice_operator.backend.target import LedgerToken


def open_with_secret(
    cluster: KubernetesApi, namespace: str, url: str, source: LedgerToken
) -> HttpLedger:
    """Open a ledger with the token from a Secret.

    A ledger is reopened after each error, so a rotated token is picked up automatically.

    Raises:
        LedgerError: The token cannot be read.
    """
    where = f"Secret {namespace}/{source.secret}"
    try:
        secret = cluster.get(SECRET, namespace, source.secret)
    except ClusterError as error:
        raise LedgerError(
            f"cannot read the ledger token from {where}: {error}", code="UnreadableSecret"
        ) from error
    encoded = ((secret or {}).get("data") or {}).get(source.key)
    if not encoded:
        remedy = f"store a token for {url} with the read scope in it"
        if secret is None:
            raise LedgerError(f"{where} does not exist; {remedy}", code="MissingSecret")
        raise LedgerError(f"{where} has no key {source.key}; {remedy}", code="MissingSecretKey")
    token = base64.b64decode(encoded).decode(errors="replace").strip()
    return HttpLedger(url, lambda: token, namespace)
