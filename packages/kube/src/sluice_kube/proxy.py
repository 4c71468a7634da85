"""Find the proxy for an API server in the kubeconfig, or else in the environment."""

from collections.abc import Collection
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from urllib.parse import urlsplit
from urllib.request import getproxies_environment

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
                f"proxy-url {proxy_url}: only http:// and https:// proxies are supported; use one,"
                " or run `kubectl proxy` and use a context with its address as the server",
                code="UnsupportedProxy",
            )
        return proxy_url
    proxies, address = getproxies_environment(), urlsplit(server)
    named = proxies.get(address.scheme, "")
    exceptions = [one.strip() for one in proxies.get("no", "").split(",") if one.strip()]
    if not named or _is_exempt(address.hostname or "", exceptions):
        return ""
    whole = named if "://" in named else f"http://{named}"
    return whole if whole.startswith(_KNOWN) else ""


def _is_exempt(host: str, exceptions: Collection[str]) -> bool:
    """Return whether a host bypasses the proxy because it is local or matches NO_PROXY.

    Source: golang.org/x/net/http/httpproxy, which kubectl uses.
    """
    if host == "localhost" or "*" in exceptions:
        return True
    try:
        address = ip_address(host)
    except ValueError:
        return any(f".{host}".endswith(f".{name.lstrip('*.')}") for name in exceptions)
    return address.is_loopback or any(_contains(named, address) for named in exceptions)


def _contains(network: str, address: IPv4Address | IPv6Address) -> bool:
    with suppress(ValueError):  # a host name, not a network
        return address in ip_network(network, strict=False)
    return False
