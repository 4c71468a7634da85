"""The prerequisites of docs/operations/front.md: Traefik, cert-manager, a CA and a provider."""

import json
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
import yaml
from sluice_base.network import accept_legacy_certificates

from support.gateway.front_site import PROVIDER, build_certificate, resolving
from support.gateway.login_provider import LoginProvider
from support.kube.control_plane_identity import Authority
from support.stack.add_ons import (
    BASE,
    build_image,
    find_program,
    find_source,
    install_kinds,
    running,
)
from support.stack.image_pod import kubectl
from support.stack.installation import FILES

MACHINE, NODE = "192.168.254.1", "192.168.254.2"
"""The two ends of the node's link."""
PORTS = {80: 30080, 443: 30443}
"""Traefik's NodePorts."""
LOGIN_SERVICE = "login.traefik.svc"
"""The Service through which Pods reach the provider."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Platform:
    """What callers and the chart need."""

    provider: LoginProvider
    trust: Path
    """The certificates of the CA and of the provider."""
    values: Path
    """Where the proxy finds the provider."""

    def open_client(self, **headers: str) -> httpx.Client:
        """Open a client that keeps cookies and follows redirects."""
        verify = accept_legacy_certificates(ssl.create_default_context(cafile=self.trust))
        return httpx.Client(verify=verify, headers=headers, follow_redirects=True, trust_env=False)


@contextmanager
def running_platform(kubeconfig: Path, folder: Path) -> Iterator[Platform]:
    """During the block, this process resolves every host name except the provider's to Traefik."""
    authority, provider = Authority.fresh(), LoginProvider()
    outside, inside = build_certificate(PROVIDER), build_certificate(LOGIN_SERVICE)
    trust, values = folder / "trust.pem", folder / "login.json"
    trust.write_bytes(authority.certificate + outside.certificate)
    login = {
        "tokenEndpoint": f"https://{LOGIN_SERVICE}/token",
        "jwksUri": f"https://{LOGIN_SERVICE}/keys",
        "caBundle": inside.certificate.decode(),
    }
    values.write_text(json.dumps({"front": {"login": login}}))
    with ExitStack() as stack:
        for_browsers = stack.enter_context(provider.serve_login(*outside.write(folder, "outside")))
        for_pods = stack.enter_context(
            provider.serve_login(*inside.write(folder, "inside"), address=MACHINE)
        )
        _install_platform(folder, authority, for_pods)
        stack.enter_context(running("cert-manager", find_program("cert-manager"), str(kubeconfig)))
        stack.enter_context(resolving(PORTS, for_browsers, address=NODE))
        yield Platform(provider=provider, trust=trust, values=values)
    kubectl("delete", "-f", str(FILES / "traefik.yaml"))


def _install_platform(folder: Path, authority: Authority, login_port: int) -> None:
    dockerfile = f'FROM {BASE}\nCOPY traefik /\nUSER 65532\nENTRYPOINT ["/traefik"]'
    build_image("docker.io/library/traefik:3", folder / "traefik", dockerfile, "traefik")
    gateway_api = find_source("sigs.k8s.io/gateway-api") / "config" / "crd" / "standard"
    cert_manager = find_source("github.com/cert-manager/cert-manager") / "deploy" / "crds"
    install_kinds(*gateway_api.glob("gateway.*s.yaml"), cert_manager)
    objects = list(yaml.safe_load_all((FILES / "traefik.yaml").read_text()))
    (endpoints,) = (one for one in objects if one["kind"] == "EndpointSlice")
    endpoints["ports"][0]["port"] = login_port
    kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
    certificate, key = authority.credential.write(folder, "authority")
    pair = (f"--cert={certificate}", f"--key={key}")
    kubectl("create", "secret", "tls", "authority", "-n", "cert-manager", *pair)
