"""Find the proxy for an API server in the kubeconfig, or else in the environment.

It follows kubectl, which reads other variables than curl and has no exception for Services.
"""

import os
from urllib.parse import urlsplit
from urllib.request import getproxies_environment

from sluice_base.network import is_excluded

from sluice_kube.errors import KubeconfigError

_KNOWN = ("http://", "https://")


def find_proxy(server: str, proxy_url: str = "") -> str:
    """Return the proxy address, or an empty string if there is none.

    Args:
        server: Address of the API server.
        proxy_url: The kubeconfig's `proxy-url`.

    Raises:
        ValueError: The kubeconfig's proxy is not an HTTP or HTTPS proxy.
    """
    if proxy_url:
        if not proxy_url.startswith(_KNOWN):
            raise KubeconfigError(
                f"proxy-url {proxy_url}: only http:// and https:// proxies are supported",
                hint="use one, or run `kubectl proxy` and use a context with its address as the"
                " server",
                code="UnsupportedProxy",
            )
        return proxy_url
    address = urlsplit(server)
    named = getproxies_environment().get(address.scheme, "")
    if not named or is_excluded(address.hostname or "", os.environ):
        return ""
    whole = named if "://" in named else f"http://{named}"
    return whole if whole.startswith(_KNOWN) else ""
