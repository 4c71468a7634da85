"""Finds the base URL that replaces the address of a user's own server in its clients."""

from collections.abc import Container, Iterator

from sluice_core.api.server import BASE_PATH
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of, status_of
from sluice_operator.local_mode.home import Home

from sluice.services.installation.home import find_endpoint
from sluice.services.installation.target import Target


def find_base_url(target: Target, body: Object) -> str:
    """Return the URL, or "" for a package. It is a path if the gateway's address is unknown."""
    stable = status_of(body).get("stable")
    model = stable.get("server", {}) if stable else body.get("spec", {}).get("model", {})
    if not ("url" in model or "image" in model):
        return ""
    endpoint = None if target.is_cluster else find_endpoint(Home(root=target.home))
    return (endpoint.url if endpoint else "") + BASE_PATH.format(deployment=name_of(body))


def describe_base_url(url: str) -> str:
    """Format a result of `find_base_url` for a terminal."""
    return f"base URL: {url}" + (" on the gateway" if url.startswith("/") else "")


def describe_base_urls(target: Target, names: Container[str] | None = None) -> Iterator[str]:
    """Yield a line for each local deployment that has a base URL, or only for those named."""
    for body in Home(root=target.home).objects.list(MODEL_DEPLOYMENT):
        if (names is None or name_of(body) in names) and (url := find_base_url(target, body)):
            yield describe_base_url(url)
