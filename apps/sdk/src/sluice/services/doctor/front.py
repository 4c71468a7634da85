"""Checks the TLS certificate of each exposed host, its renewal, and the HTTPRoute's status."""

import socket
import ssl
from collections.abc import Iterator
from datetime import datetime, timedelta

from cryptography import x509
from sluice_kube.resources import name_of

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, get_part
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.FRONT)
HOSTS = "sluice.dev/hosts"
"""Annotation of the proxy's Deployment."""
HTTPS_PORT = 443
CONNECT_SECONDS = 5.0
NOTICE = timedelta(days=14)
NOTICE_SHARE = 0.25
"""The notice period as a share of a short lifetime. cert-manager renews when a third is left."""


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check each host as a client would, then the status from cert-manager and the Gateway."""
    if isinstance(installation.workloads, Unknown):
        yield RESULT.unknown("front", installation.workloads, installation.commands)
        return
    proxy = next((one for one in installation.workloads if get_part(one) == "front"), None)
    if proxy is None:
        yield RESULT.not_installed("front", "the release exposes no host")
        return
    for host in filter(None, proxy["metadata"].get("annotations", {}).get(HOSTS, "").split(",")):
        yield _check_host(host, installation)
    for group, kind, check_status in (
        ("cert-manager.io/v1", "certificate", _check_renewal),
        ("gateway.networking.k8s.io/v1", "httproute", _check_route),
    ):
        found = installation.one(group, f"{kind}s", name_of(proxy))
        if isinstance(found, Unknown):
            yield RESULT.unknown(f"{kind} {name_of(proxy)}", found, installation.commands)
        elif found:
            yield check_status(found, installation)


def _check_host(host: str, installation: Installation) -> CheckResult:
    subject, now = f"host {host}", installation.version_response.at
    step = installation.commands.values()
    try:
        certificate = _fetch_certificate(host)
    except (OSError, ValueError) as error:
        return RESULT.not_asked(subject, f"no TLS connection from this machine: {error}")
    if fault := _find_fault(certificate, host, now):
        return RESULT.failure(subject, f"{fault}. Traffic inside the cluster is not affected", step)
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if end - now < min(NOTICE, (end - start) * NOTICE_SHARE):
        return RESULT.warning(subject, f"its certificate expires on {_format(end)}: renew it", step)
    return RESULT.ok(subject, f"its certificate is valid until {_format(end)}")


def _fetch_certificate(host: str) -> x509.Certificate:
    """Fetch a certificate unverified, so that an expired one can be read. No data is sent."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with (
        socket.create_connection((host, HTTPS_PORT), CONNECT_SECONDS) as plain,
        context.wrap_socket(plain, server_hostname=host) as connection,
    ):
        return x509.load_der_x509_certificate(connection.getpeercert(binary_form=True) or b"")


def _find_fault(certificate: x509.Certificate, host: str, now: datetime) -> str:
    names = [
        name.lower()
        for extension in certificate.extensions
        if isinstance(extension.value, x509.SubjectAlternativeName)
        for name in extension.value.get_values_for_type(x509.DNSName)
    ]
    if not {host, f"*.{host.partition('.')[2]}"}.intersection(names):
        return (
            f"its certificate is for {', '.join(names) or 'no DNS name'}, so clients reject it:"
            " check that the Secret of front.tls, or of the Gateway, exists and covers this host"
        )
    if now > certificate.not_valid_after_utc:
        return (
            f"its certificate expired on {_format(certificate.not_valid_after_utc)}, so clients"
            " reject it: renew the Secret of front.tls, or of the Gateway"
        )
    if now < certificate.not_valid_before_utc:
        return f"its certificate is not valid before {_format(certificate.not_valid_before_utc)}"
    return ""


def _check_renewal(certificate: Plain, installation: Installation) -> CheckResult:
    subject = f"certificate {name_of(certificate)}"
    step = installation.commands.describe("certificates.cert-manager.io", name_of(certificate))
    conditions = {one["type"]: one for one in certificate.get("status", {}).get("conditions", ())}
    ready, issuing = conditions.get("Ready", {}), conditions.get("Issuing", {})
    if ready.get("status") != "True":
        causes = [one["message"] for one in (ready, issuing) if one.get("message")]
        is_new = installation.is_new(certificate["metadata"].get("creationTimestamp"))
        report = RESULT.warning if is_new else RESULT.failure
        cause = "; ".join(dict.fromkeys(causes)) or "cert-manager has not reported a status"
        return report(subject, f"not ready: {cause}", step)
    if issuing and not (
        issuing["status"] == "True" and installation.is_new(issuing.get("lastTransitionTime"))
    ):
        return RESULT.warning(subject, f"not renewed yet: {issuing.get('message', '')}", step)
    return RESULT.ok(subject, "issued by cert-manager")


def _check_route(route: Plain, installation: Installation) -> CheckResult:
    subject = f"httproute {name_of(route)}"
    step = installation.commands.describe("httproutes.gateway.networking.k8s.io", name_of(route))
    parents = route.get("status", {}).get("parents", ())
    conditions = [one for parent in parents for one in parent.get("conditions", ())]
    for one in conditions:
        if one["type"] in {"Accepted", "ResolvedRefs"} and one["status"] != "True":
            cause = f"{one['type']} is {one['status']}: {one['reason']} {one['message']}"
            return RESULT.failure(subject, cause, step)
    if conditions:
        return RESULT.ok(subject, "accepted by its Gateway")
    is_new = installation.is_new(route["metadata"].get("creationTimestamp"))
    report = RESULT.warning if is_new else RESULT.failure
    return report(subject, "no Gateway has accepted it: check front.httpRoute", step)


def _format(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
