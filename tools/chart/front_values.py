"""Values of the umbrella chart's external access: hosts, TLS and login."""

from typing import Annotated, Any, Literal

from pydantic import Field

from tools.chart.part import Count, Image, Name, Part, Pod, Resources, sized
from tools.chart.stack_values import Gateway

LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
Host = Annotated[str, Field(pattern=rf"^({LABEL}(\.{LABEL})+)?$", max_length=253)]
HttpsUrl = Annotated[str, Field(pattern=r"^(https://[A-Za-z0-9.-]+(:\d+)?(/\S*)?)?$")]
Word = Annotated[str, Field(min_length=1)]
LedgerPath = Annotated[str, Field(pattern=r"^/v1(/[a-z-]+)+$")]
"""A path that requires a token, unlike `/metrics` and `/v1/openapi.json`."""


class Hosts(Part):
    """DNS name of each service. A service without one is not exposed."""

    console: Host = ""
    """Host for the web console, which this installs. Requires login."""
    mlflow: Host = ""
    """Host for the MLflow UI and API. Requires login."""
    pipelines: Host = ""
    """Host for the Kubeflow Pipelines UI and API. Requires login."""
    ledger: Host = ""
    """Host for the ledger's `ledgerPaths`. Requires a ledger token."""
    predictions: Host = ""
    """Host for prediction requests. The gateway enforces each deployment's `spec.access`."""


class Ingress(Part):
    """The Ingress, which is created unless `httpRoute.gateway` is set."""

    class_name: Name = ""
    """IngressClass. If empty, the cluster's default is used."""
    annotations: dict[str, str] = {}  # noqa: RUF012 - pydantic copies it
    """Annotations for the ingress controller, such as the maximum body size."""


class HttpRoute(Part):
    """Use an HTTPRoute instead of the Ingress. The Gateway's listener provides the certificate."""

    gateway: Name = ""
    """Name of an existing Gateway."""
    namespace: Name = ""
    """Namespace of the Gateway. Defaults to the release namespace."""
    listener: Name = ""
    """Name of the Gateway's HTTPS listener."""


class Tls(Part):
    """TLS certificate of the Ingress, for all hosts. Set `issuer` or `existingSecret`."""

    issuer: Name = ""
    """cert-manager issuer that issues and renews the certificate."""
    issuer_kind: Literal["ClusterIssuer", "Issuer"] = "ClusterIssuer"
    """Kind of the cert-manager issuer."""
    existing_secret: Name = ""
    """Secret of type `kubernetes.io/tls` that you renew yourself."""


class Login(Part):
    """The OIDC provider, and the users who can access the console, MLflow and Kubeflow."""

    issuer: HttpsUrl = ""
    """The `issuer` in the provider's `/.well-known/openid-configuration`."""
    authorization_endpoint: HttpsUrl = ""
    """The provider's `authorization_endpoint`."""
    token_endpoint: HttpsUrl = ""
    """The provider's `token_endpoint`."""
    jwks_uri: HttpsUrl = ""
    """The provider's `jwks_uri`."""
    end_session_endpoint: HttpsUrl = ""
    """The provider's `end_session_endpoint`. If empty, signing out does not end the session at the
    provider."""
    ca_bundle: str = ""
    """CA certificates of the provider, in PEM format. If empty, the image's CAs are used."""
    client_id: str = ""
    """ID of the client registered with the provider."""
    existing_secret: Name = ""
    """Secret with the keys `client-secret` and `cookie-secret`."""
    scopes: tuple[Word, ...] = ("email", "profile")
    """Scopes to request in addition to `openid`. Some providers require `groups` or
    `offline_access`."""
    refresh: bool = True
    """Renew sessions with a refresh token. Disable it if the provider returns no ID token on
    refresh."""
    audiences: tuple[Word, ...] = ()
    """Audiences accepted in bearer tokens, in addition to `clientId`."""
    groups: tuple[Word, ...] = ()
    """Groups whose members have access."""
    users: tuple[Word, ...] = ()
    """Users who have access."""
    groups_claim: Word = "groups"
    """Claim that contains the groups, roles or scopes. Use dots for a nested claim."""
    user_claim: Word = "email"
    """Claim that identifies the user. An unverified `email` is ignored. Entra ID must send
    `xms_edov` to verify it."""


class FrontValues(Part):
    """Access from outside the cluster. Nothing is created until you set a host."""

    hosts: Hosts = Hosts()
    """DNS name of each service. A service without one is not exposed."""
    ingress: Ingress = Ingress()
    """The Ingress, which is created unless `httpRoute.gateway` is set."""
    http_route: HttpRoute = HttpRoute()
    """Use an HTTPRoute instead of the Ingress. The Gateway's listener provides the certificate."""
    tls: Tls = Tls()
    """TLS certificate of the Ingress, for all hosts. Set `issuer` or `existingSecret`."""
    login: Login = Login()
    """The OIDC provider, and the users who can access the console, MLflow and Kubeflow."""
    ledger_paths: tuple[LedgerPath, ...] = ("/v1/labels", "/v1/events")
    """Ledger paths to expose."""
    sources: tuple[dict[str, Any], ...] = ()
    """Peers that can connect to the proxy, as in a NetworkPolicy's `ingress[].from`. List your
    ingress controller. If empty, any peer can connect."""
    service_annotations: dict[str, str] = {}  # noqa: RUF012 - pydantic copies it
    """Annotations of the proxy's Service, such as `cloud.google.com/neg` on GKE."""
    replicas: Count = 2
    """Number of proxy replicas. With more than one, a PodDisruptionBudget is created."""
    image: Image = Gateway().image
    """Envoy image, version 1.40 or later."""
    resources: Resources = sized("50m", "64Mi", "2", "512Mi")
    """Resources of each replica."""
    pod: Pod = Pod()
    """Pod scheduling, metadata and user ID."""
