"""What a revision with a URL or an image may do, according to its PodTemplate. No I/O.

The allowlists are annotations of the templates, which teams cannot edit.
"""

import json

from sluice_base.allowlist import format_host, is_image_listed, is_url_listed, qualify_image
from sluice_core.api.server import Server
from sluice_core.types import Revision
from sluice_kube.interface import Plain
from sluice_kube.resources import Object

from sluice_operator.backend.objects import annotation
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import POD_TEMPLATE, SERVER_TEMPLATE

URL_TEMPLATE, IMAGE_TEMPLATE = "sluice-model-url", "sluice-model-image"
_TEMPLATES = (SERVER_TEMPLATE, URL_TEMPLATE, IMAGE_TEMPLATE)
ALLOWED_ANNOTATION = "sluice.dev/allowed"
LOCATION_ANNOTATION = "sluice.dev/location"
"""The URL or the image of a revision's Deployment."""


def read_templates(store: ObjectCache, namespace: str) -> dict[str, Object]:
    """Return the backend's cached PodTemplates by name."""
    return {name: one for name in _TEMPLATES if (one := store.get(POD_TEMPLATE, namespace, name))}


def get_location(revision: Revision) -> str:
    """Return the URL or the image of a revision, or "" for a package."""
    return (revision.server.url or revision.server.image or "") if revision.server else ""


def name_template(location: str) -> str:
    """Return the name of the PodTemplate for a result of `get_location`."""
    if not location:
        return SERVER_TEMPLATE
    return URL_TEMPLATE if location.startswith(("http://", "https://")) else IMAGE_TEMPLATE


def describe_unlisted(location: str, template: Object | None) -> str:
    """Return what an administrator must add to allow a URL or an image, or "" if it is allowed."""
    entries = annotation(template, ALLOWED_ANNOTATION).split() if template else ()
    if name_template(location) == URL_TEMPLATE:
        field, entry, value = "url", format_host(location), "allowedHosts"
        is_listed = is_url_listed(location, entries)
    else:
        field, entry, value = "image", qualify_image(location).partition("@")[0], "allowedImages"
        is_listed = is_image_listed(location, entries)
    backend = "" if template else ", and set global.backend to Both or Kubernetes"
    remedy = f"an administrator must add it to the Helm value seldon.relay.{value}{backend}"
    return "" if is_listed else f"model.{field}: {entry} is not allowed in this namespace; {remedy}"


def find_conflict(server: Server, template: Object) -> str:
    """Return why an allowed server cannot run in its template, with the remedy, or ""."""
    if server.image and name_template(server.image) != IMAGE_TEMPLATE:
        return "model.image: an image has no scheme; remove it, or use model.url"
    taken = [one["containerPort"] for one in template["template"]["spec"]["containers"][0]["ports"]]
    if server.image and server.port in taken:
        return (
            f"model.port: the relay in the same Pod listens on {server.port}; choose another port"
            " with model.args or model.env"
        )
    return ""


def format_relay_settings(server: Server) -> str:
    """Return the relay's `parameters.server` as JSON."""
    own = {"url": f"http://127.0.0.1:{server.port}"} if server.image else {}
    return json.dumps(server.to_dict() | own, sort_keys=True)


def fill_container(container: Plain, server: Server) -> None:
    """Set the only fields of the user's container that come from the spec."""
    # A runtime may search other registries for a short name.
    container["image"] = qualify_image(server.image or "")
    for field, words in (("command", server.command), ("args", server.args)):
        if words:
            container[field] = list(map(escape_variables, words))
    values = {one["name"]: one["value"] for one in container["env"]}
    values |= {one.name: escape_variables(one.value) for one in server.env or ()}
    container["env"] = [  # the API server omits an empty value
        {"name": name, **({"value": value} if value else {})} for name, value in values.items()
    ]


def escape_variables(text: str) -> str:
    """Keep Kubernetes from replacing $(NAME) with a variable, such as the object store's key."""
    return text.replace("$", "$$")
