"""Clients of the console on the node: of the chart's Pod, and of `sluice console`."""

import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from sluice_core.local.process import Process

from support.console.client import ConsoleClient
from support.eventually import eventually
from support.stack.image_pod import kubectl
from support.stack.installation import SLUICE, Stack
from support.stack.training import forwarded

ACCOUNT = "console-user"
ROLES = ("viewer", "auditor", "reviewer")


@contextmanager
def open_pod_console(stack: Stack) -> Iterator[ConsoleClient]:
    """Send the front's headers through a port-forward, as a user with only Sluice's roles.

    The node trusts no OIDC provider, so the user is a ServiceAccount.
    """
    where = ("-n", stack.namespace)
    kubectl("create", "serviceaccount", ACCOUNT, *where)
    subject = f"--serviceaccount={stack.namespace}:{ACCOUNT}"
    for role in ROLES:
        kubectl("create", "rolebinding", role, f"--clusterrole=sluice-{role}", subject, *where)
    stack.await_rolled_out("deployment/sluice-console")
    headers = {
        "host": "console.example",
        "x-sluice-id-token": kubectl("create", "token", ACCOUNT, *where).strip(),
    }
    with (
        forwarded("service/sluice-console", 8080, stack.namespace) as port,
        _connect(f"http://127.0.0.1:{port}", headers) as client,
    ):
        client.cookies.set("__Host-sluice-csrf", "token")  # the console's own requires HTTPS
        yield client


@contextmanager
def open_local_console(stack: Stack, log: Path) -> Iterator[ConsoleClient]:
    """Run `sluice console` with the administrator's kubeconfig, and log in."""
    where = ("-n", stack.namespace, "--kubeconfig", str(stack.kubeconfig))
    with closing(Process([str(SLUICE), "console", "--port=0", "--no-browser", *where], log)):
        address = eventually(lambda: re.search(r"(http://\S+)/\?\S+\n", log.read_text()), 120)
        with _connect(address[1], {}) as client:
            client.get(address[0].strip(), follow_redirects=False)
            yield client


def _connect(url: str, headers: dict[str, str]) -> ConsoleClient:
    return ConsoleClient(
        base_url=url, headers=headers, follow_redirects=True, timeout=120, trust_env=False
    )
