"""Proxy selection and trusted CA certificates for user-configured URLs.

Environment variables have the same meaning as in curl. The local machine, and Kubernetes Services
from inside a Pod, always bypass the proxy, because many Pods have one for external traffic.

Source: https://everything.curl.dev/usingcurl/proxies/env.html
"""

import os
import re
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Final, ParamSpec, TypeVar
from urllib.parse import urlsplit

CA_FILE: Final = "SSL_CERT_FILE"
_VARIABLES: Final = {
    "http": ("http_proxy", "all_proxy", "ALL_PROXY"),  # CGI lets clients set HTTP_PROXY
    "https": ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"),
}
_IN_POD: Final = "KUBERNETES_SERVICE_HOST"
_Options = ParamSpec("_Options")
_Client = TypeVar("_Client")


def open_client(
    kind: Callable[_Options, _Client],
    url: str = "",
    /,
    *arguments: _Options.args,
    **options: _Options.kwargs,
) -> _Client:
    """Create an `httpx.Client` or `httpx.AsyncClient`, whose class the caller passes as `kind`.

    With a URL, the client follows this module's rules. Without one, it connects directly, which
    suits Sluice's own processes. The options override both.
    """
    defaults = build_client_options(url) if url else {"trust_env": False}
    create: Callable[..., _Client] = kind
    return create(*arguments, **{**defaults, **options})


def build_client_options(url: str) -> dict[str, Any]:
    """Return the arguments that make an httpx client follow these rules for a URL."""
    proxy, trust = find_proxy(url, os.environ), load_authorities(os.environ)
    return {"proxy": proxy, "verify": trust, "trust_env": False}


def find_proxy(url: str, environment: Mapping[str, str]) -> str | None:
    """Return the HTTP proxy for a URL, or None to connect directly.

    Other proxy types, such as SOCKS, and invalid addresses are ignored.
    """
    place = urlsplit(url)
    host = (place.hostname or "").rstrip(".")
    names = _VARIABLES.get(place.scheme, ())
    proxy = next((found for name in names if (found := environment.get(name, "").strip())), "")
    if not proxy or _is_in_cluster(host, environment) or is_excluded(host, environment):
        return None
    proxy = proxy if "://" in proxy else f"http://{proxy}"
    return proxy if _is_http(proxy) else None


def is_excluded(host: str, environment: Mapping[str, str]) -> bool:
    """Return whether a host is local, or `NO_PROXY` lists it, a parent domain or its network."""
    address = _parse_address(host)
    if host == "localhost" or (address is not None and address.is_loopback):
        return True
    exceptions = environment.get("no_proxy") or environment.get("NO_PROXY", "")
    for rule in re.split(r"[,\s]+", exceptions.lower()):
        name = rule.lstrip("*").strip("[].")
        if rule == "*" or (name and f".{host}".endswith(f".{name}")):
            return True
        with suppress(ValueError):
            if address is not None and address in ip_network(name, strict=False):
                return True
    return False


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
            return accept_legacy_certificates(ssl.create_default_context(cafile=file))
    return True


def accept_legacy_certificates(context: ssl.SSLContext) -> ssl.SSLContext:
    """Verify certificates as curl, kubectl and Python 3.12 do, and return the context.

    Python 3.13 also requires extensions, such as key identifiers, that the CAs of many clusters and
    companies lack. The chain, the dates and the host name are verified either way.
    """
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _is_http(proxy: str) -> bool:
    try:
        place = urlsplit(proxy)
        return place.scheme in {"http", "https"} and bool(place.hostname) and place.port != 0
    except ValueError:  # the port is not a number
        return False


def _is_in_cluster(host: str, environment: Mapping[str, str]) -> bool:
    """Return whether this is a Pod, and the host is in its cluster, such as `ledger.sluice`."""
    if _IN_POD not in environment:
        return False
    if (address := _parse_address(host)) is not None:
        return address.is_private
    return host.count(".") <= 1 or bool(re.search(r"\.svc(\.|$)|\.cluster\.local$", host))


def _parse_address(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host)
    except ValueError:
        return None
