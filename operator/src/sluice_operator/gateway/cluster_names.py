"""Maps a Seldon Core 2 request to its deployment before a route is chosen.

Seldon's Envoy routes only by `seldon-model`, and derives it from the path if it is missing. The
gateway always sets the header, so both resolve the same Model. `x-seldon-route` only selects among
the revisions of that name. On such a route, however, Seldon keeps a client's
`seldon-internal-model`, with which its agent can select any model on the server.

Source: scheduler/pkg/envoy and scheduler/pkg/agent/rproxy*.go of Seldon Core 2.6.0 and 2.10.2.
"""

import re

from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.paths import KSERVE_PATH

DOMAIN_HEADER = "x-sluice-domain"
"""Selects the virtual host in one lookup. It is the Model name, with `~` before a revision hash."""
SERVER_API = "~server"
"""The domain of paths such as `/v2/repository`, which act on every model of a server."""
HOST_PREFIX = "~host."
"""Precedes the first label of the host name, in the domain of a request that names no model."""
_LABEL = "^([A-Za-z0-9-]+)"
_REVISION = "^(.+)-([0-9a-f]{8})$"
_MODEL = "request.headers['seldon-model']"
_FIND_MODEL = (
    f"'seldon-model' in request.headers && {_MODEL} != '' ? {_MODEL}"
    " : request.url_path.matches('^/v2/models/[^/]')"
    r" ? re.extract(request.url_path, '^/v2/models/([^/]+)', r'\1')"
    " : request.url_path.matches('^/v2/pipelines/[^/]')"
    r" ? re.extract(request.url_path, '^/v2/pipelines/([^/]+)', r'\1.pipeline')"
    f" : request.url_path.matches('{KSERVE_PATH}')"
    rf" ? re.extract(request.url_path, '{KSERVE_PATH}', r'\1')"
    " : '~none'"
)
_FIND_DOMAIN = (
    "request.url_path.startsWith('/v2/')"
    " && !request.url_path.matches('^/v2/(models|pipelines|health|docs)(/|$)')"
    f" ? '{SERVER_API}'"
    rf" : {_MODEL}.matches('{_REVISION}') ? re.extract({_MODEL}, '{_REVISION}', r'\1~\2')"
    f" : {_MODEL} == '~none' && has(request.host) && request.host.matches('{_LABEL}')"
    rf" ? re.extract(request.host, '{_LABEL}', r'{HOST_PREFIX}\1')"
    f" : {_MODEL}"
)


def build_header_mutation() -> Json:
    """Build the entry for `early_header_mutation_extensions`. If it fails, no route matches."""
    mutations = [
        {"remove": "seldon-internal-model"},
        {"remove": DOMAIN_HEADER},
        {"append": build_header("seldon-model", f"%CEL({_FIND_MODEL})%")},
        {"append": build_header(DOMAIN_HEADER, f"%CEL({_FIND_DOMAIN})%")},
    ]
    kind = "envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation"
    return {"name": "names", "typed_config": build_typed(kind, mutations=mutations)}


def list_domains(deployment: str, *, has_entry: bool = True) -> list[str]:
    """Return the domains of a deployment's Experiment, all its revisions and its entry Model."""
    entry = [re.sub(_REVISION, r"\1~\2", deployment)] if has_entry else []
    return [f"{deployment}.experiment", f"{deployment}~*", *entry]


def resembles_revision(deployment: str) -> bool:
    """Return whether a name looks like a revision, and so needs a virtual host even if open.

    For example, the deployment `churn-20240131` is not a revision of `churn`.
    """
    return re.match(_REVISION, deployment) is not None
