"""Proxy selection and trusted CA certificates for user-configured URLs.

Environment variables have the same meaning as in curl. Kubernetes Services and the local machine
always bypass the proxy, regardless of `NO_PROXY`, because many Pods have one for external traffic.

Source: https://everything.curl.dev/usingcurl/proxies/env.html
"""

import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final
from urllib.parse import urlsplit

CA_FILE: Final = "SSL_CERT_FILE"
_VARIABLES: Final = {
    "http": ("http_proxy", "all_proxy", "ALL_PROXY"),  # CGI lets clients set HTTP_PROXY
    "https": ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"),
}
_IN_POD: Final = "KUBERNETES_SERVICE_HOST"


def find_proxy(url: str, environment: Mapping[str, str]) -> str | None:
    """Return the HTTP proxy for a URL, or None to connect directly.

    Other proxy types, such as SOCKS, and invalid addresses are ignored.
    """
    place = urlsplit(url)
    host = (place.hostname or "").rstrip(".")
    names = _VARIABLES.get(place.scheme, ())
    proxy = next((found for name in names if (found := environment.get(name, "").strip())), "")
    exceptions = environment.get("no_proxy") or environment.get("NO_PROXY", "")
    if not proxy or _is_near(host, environment) or _is_among(host, exceptions):
        return None
    proxy = proxy if "://" in proxy else f"http://{proxy}"
    return proxy if _is_http(proxy) else None


def format_proxy(proxy: str | None) -> str:
    """Return a message suffix that names the proxy without credentials, or an empty string."""
    if proxy is None:
        return ""
    place = urlsplit(proxy)
    return f" (via proxy {place.scheme}://{place.netloc.rpartition('@')[2]})"


def load_authorities(environment: Mapping[str, str]) -> ssl.SSLContext | bool:
    """Load the CAs from `SSL_CERT_FILE`, or return True to use the default public CAs.

    An unreadable file is ignored. The first connection that needs it then fails with a message that
    names the variable.
    """
    if file := environment.get(CA_FILE):
        with suppress(OSError, ssl.SSLError):
            return ssl.create_default_context(cafile=file)
    return True


def _is_http(proxy: str) -> bool:
    try:
        place = urlsplit(proxy)
        return place.scheme in {"http", "https"} and bool(place.hostname) and place.port != 0
    except ValueError:  # the port is not a number
        return False


def _is_near(host: str, environment: Mapping[str, str]) -> bool:
    """Return whether the host is local or, in a Pod, in the cluster (such as `ledger.sluice`)."""
    address = _parse_address(host)
    in_pod = _IN_POD in environment
    if address is not None:
        return address.is_loopback or (in_pod and address.is_private)
    is_service = host.count(".") <= 1 or re.search(r"\.svc(\.|$)|\.cluster\.local$", host)
    return host == "localhost" or (in_pod and bool(is_service))


def _is_among(host: str, exceptions: str) -> bool:
    """Return whether `NO_PROXY` lists the host, one of its parent domains, or its network."""
    address = _parse_address(host)
    for rule in re.split(r"[,\s]+", exceptions.lower()):
        name = rule.strip("[].")
        if rule == "*" or (name and f".{host}".endswith(f".{name}")):
            return True
        with suppress(ValueError):
            if address is not None and address in ip_network(name, strict=False):
                return True
    return False


def _parse_address(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host)
    except ValueError:
        return None
