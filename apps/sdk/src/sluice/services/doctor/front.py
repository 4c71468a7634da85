"""Checks the TLS certificate of each exposed host, its renewal, and the HTTPRoute's status."""

import socket
import ssl
from datetime import datetime, timedelta

from cryptography import x509

from sluice.services.doctor.installation import Check, Doctor, get_part
from sluice.services.doctor.reader import Body

HOSTS = "sluice.dev/hosts"
"""Annotation of the proxy's Deployment."""
HTTPS_PORT = 443
CONNECT_SECONDS = 5.0
NOTICE = timedelta(days=14)
NOTICE_SHARE = 0.25
"""The notice period as a share of a short lifetime. cert-manager renews when a third is left."""


def check_front(doctor: Doctor) -> None:
    """Check each host as a client would, then the status from cert-manager and the Gateway."""
    with doctor.check("front") as it:
        proxy = next((one for one in doctor.list_workloads() if get_part(one) == "front"), None)
        if proxy is None:
            it.absent("the release exposes no host")
        else:
            _check_proxy(doctor, proxy)


def _check_proxy(doctor: Doctor, proxy: Body) -> None:
    for host in filter(None, proxy.annotations.get(HOSTS, "").split(",")):
        _check_host(doctor, host)
    for group, kind, check_status in (
        ("cert-manager.io", "certificate", _check_renewal),
        ("gateway.networking.k8s.io", "httproute", _check_route),
    ):
        step = doctor.commands.describe(f"{kind}s.{group}", proxy.name)
        with doctor.check(f"{kind} {proxy.name}", step) as one:
            if found := doctor.get(f"{group}/v1/{kind}s", proxy.name):
                check_status(one, found)


def _check_host(doctor: Doctor, host: str) -> None:
    it, now = doctor.about(f"host {host}", doctor.commands.values()), doctor.version_response.at
    try:
        certificate = _fetch_certificate(host)
    except (OSError, ValueError) as error:
        return it.skip(f"no TLS connection from this machine: {error}")
    if fault := _find_fault(certificate, host, now):
        return it.fail(f"{fault}. Traffic inside the cluster is not affected")
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if end - now < min(NOTICE, (end - start) * NOTICE_SHARE):
        return it.warn(f"its certificate expires on {_format(end)}: renew it")
    return it.ok(f"its certificate is valid until {_format(end)}")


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


def _check_renewal(it: Check, certificate: Body) -> None:
    ready, issuing = certificate.condition("Ready"), certificate.condition("Issuing")
    if ready.get("status") != "True":
        causes = [one["message"] for one in (ready, issuing) if one.get("message")]
        cause = "; ".join(dict.fromkeys(causes)) or "cert-manager has not reported a status"
        it.fail(f"not ready: {cause}", is_minor=it.doctor.is_new(certificate.created))
    elif issuing and not (
        issuing["status"] == "True" and it.doctor.is_new(issuing.get("lastTransitionTime"))
    ):
        it.warn(f"not renewed yet: {issuing.get('message', '')}")
    else:
        it.ok("issued by cert-manager")


def _check_route(it: Check, route: Body) -> None:
    parents = route.find("status.parents", ())
    conditions = [one for parent in parents for one in parent.get("conditions", ())]
    for one in conditions:
        if one["type"] in {"Accepted", "ResolvedRefs"} and one["status"] != "True":
            return it.fail(f"{one['type']} is {one['status']}: {one['reason']} {one['message']}")
    if conditions:
        return it.ok("accepted by its Gateway")
    is_new = it.doctor.is_new(route.created)
    return it.fail("no Gateway has accepted it: check front.httpRoute", is_minor=is_new)


def _format(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
