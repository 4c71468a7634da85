"""Accepts labels and events over HTTP in local mode, and decides which requests need the token.

Labels decide rollouts. Only programs on this machine can omit the token, and only while the
installation shows no sign of serving other clients.
"""

import hmac
import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from email.message import Message
from functools import partial

from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.server.auth import generate_token
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.local import serve_labels
from sluice_ledger.url import open_ledger
from sluice_operator.controller.verdict.endpoint import VerdictEndpoint
from sluice_operator.local_mode.home import NAMESPACE, Home
from sluice_package.atomic_write import write_text_atomically

from sluice.services.installation.home import TOKEN_FILE

_INDIRECT_HEADERS = ("origin", "forwarded", "via", "x-forwarded-for", "x-real-ip")
_LOCAL_HOST = re.compile(r"(localhost|127(\.\d+){3}|\[::1\])(:\d+)?")


@contextmanager
def run_label_server(home: Home, *, exposed: bool) -> Iterator[int]:
    """Create the token if there is none, and yield the port to which the gateway forwards.

    Args:
        home: The state directory.
        exposed: Whether the gateway listens on a non-loopback address.
    """
    file = home.root / TOKEN_FILE
    if not file.exists():
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_text_atomically(file, f"{generate_token()}\n")
    with (
        closing(open_ledger(home.ledger_url)) as ledger,
        serve_labels(ledger, partial(_authorize, home, exposed=exposed)) as port,
    ):
        yield port


def run_verdict_server(home: Home, *, exposed: bool) -> AbstractContextManager[int]:
    """Serve verdicts to the clients that may send labels, and yield the port."""
    endpoint = VerdictEndpoint(
        cluster=home.objects, authorize=lambda _, sent: _authorize(home, sent, exposed=exposed)
    )
    return endpoint.serve(("127.0.0.1", 0))


def _authorize(home: Home, headers: Message, *, exposed: bool) -> None:
    reason = "Sluice listens on the network" if exposed else _explain_requirement(home, headers)
    if not reason:
        return
    advice = (
        f"send the header Authorization: Bearer TOKEN with the token in {TOKEN_FILE} in the state"
        f" directory, which is required because {reason}"
    )
    scheme, _, token = headers.get("authorization", "").partition(" ")
    if scheme.lower() != "bearer" or not token.strip():
        raise HttpError(401, f"missing token; {advice}", code="MissingToken")
    if not hmac.compare_digest(token.strip().encode(), _read_token(home)):
        raise HttpError(401, f"invalid token; {advice}", code="InvalidToken")


def _explain_requirement(home: Home, headers: Message) -> str:
    """Return why a request to a loopback address needs the token, or "" if it does not."""
    is_local = _LOCAL_HOST.fullmatch(headers.get("host", ""))
    if not is_local or any(name in headers for name in _INDIRECT_HEADERS):
        return "the request comes from a web page or through a proxy"
    try:
        found = [home.objects.get(MODEL_DEPLOYMENT, NAMESPACE, one) for one in home.deployments()]
    except SluiceError:
        return "the file of a deployment is unreadable"
    is_protected = any((one.get("spec") or {}).get("access") is not None for one in found if one)
    return "a deployment sets spec.access" if is_protected else ""


def _read_token(home: Home) -> bytes:
    """Read the file for each request, so that a new token applies without a restart."""
    try:
        return (home.root / TOKEN_FILE).read_bytes().strip()
    except OSError as error:
        raise HttpError(
            503,
            f"cannot read {TOKEN_FILE} in the state directory: {error.strerror}; write a token to"
            " it, or delete it and restart Sluice",
            code="TokenFileUnreadable",
        ) from error
