"""The console in a cluster: the real API server, Envoy and ledger, and two teams."""

import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from io import BytesIO
from zipfile import ZipFile

import httpx
import pytest
from playwright.sync_api import expect
from sluice.services.installation.access import VIEW_DEPLOYMENTS
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Backends, Target
from sluice_console.__main__ import build_app
from sluice_console.screens import ROUTERS
from sluice_console.screens.audit import QUESTIONS
from sluice_console.server import serve_app
from sluice_console.settings import read_settings
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError, NotFoundError
from sluice_kube.login import login
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, ROLLOUT_ACTION
from sluice_ledger.audit import AuditEvent, AuditKind, AuditQuery
from sluice_ledger.errors import LedgerError
from sluice_ledger.server.auth import token_digest
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.forwarded_installation import ForwardedInstallation, build_objects
from support.console.browser import check_page
from support.console.client import Html, open_console
from support.console.cluster import (
    ADDRESS,
    HOST,
    build_rbac_kind,
    grant,
    prepare_pod,
    render_console,
    running_console,
)
from support.console.fleet import Simulation, build_incident, store_copy
from support.eventually import eventually
from support.gateway.identity_provider import IdentityProvider
from support.gateway.provider_tokens import MANY_GROUPS
from support.kube.control_plane_identity import Authority
from support.kube.control_plane_namespace import make
from support.kube.forwarding_api import forwarding_api
from support.kube.shared_plane import borrow_control_plane
from support.kube.sluice_kinds import install_kinds, policy_in_force
from support.ledger.audit import build_event
from support.ledger.postgres_server import postgres
from support.ledger.review_rows import enqueue, review_row
from support.ledger.service import service, token_of
from support.local.audited_site import build_site

VIEWER, RELEASER, BANKER, ADMIN, GUEST, NARROW = (
    f"{role}@example.com" for role in ("viewer", "releaser", "banker", "admin", "guest", "narrow")
)
TEAM_ROLES = ("sluice-releaser", "sluice-auditor", "sluice-reviewer", "sluice-owner")
SECRET = "bank-only"
"""Appears in every record of the team `bank`."""
ROUTES = [
    (method, route.path) for one in ROUTERS for route in one.routes for method in route.methods
]
SCOPES = {"console": ["review", "label", "audit"], "reviewer": ["review", "label"]}
SCOPES["all"] = ["write", "operate"]
PARAMETERS = {
    "revision": "churn-0",
    "attempt": 2,
    "at": "2026-03-01T00:00:00Z",
    "digest": "sha256:a",
    "policy_digest": "sha256:b",
    "role": "owner",
}
"""What some routes require in the query."""
SESSION_COOKIES = ("OauthHMAC", "OauthExpires", "IdToken")


@pytest.fixture(scope="module")
def plane():
    with borrow_control_plane() as plane:
        yield plane


@pytest.fixture(scope="module")
def admin(plane):
    return KubernetesClient(login(plane.kubeconfig))


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    folder = tmp_path_factory.mktemp("ledger")
    tokens = [
        {"name": name, "sha256": token_digest(token_of(name)), "scopes": scopes}
        for name, scopes in SCOPES.items()
    ]
    (folder / "own.json").write_text(json.dumps({"tokens": tokens}))
    with (
        postgres() as server,
        service(server.database(), folder, tokens_file=folder / "own.json") as running,
        running.ledger() as writer,
    ):
        for namespace, text in (("shop", "shop-only"), ("bank", SECRET)):
            own = writer.in_namespace(namespace)
            own.append_audit([build_event(1, id=text, actor=f"{text}@example.com")])
            enqueue(own, [review_row(text, {"note": text}, deployment="churn")])
        writer.in_namespace("shop").append_audit(record_traffic(folder / "site"))
        writer.in_namespace("sluice").append_audit(
            [build_event(2, kind=AuditKind.RESTORE, deployment="", digest="", data={})]
        )
        yield running


@pytest.fixture(scope="module")
def site(plane, admin, ledger, tmp_path_factory):
    folder = tmp_path_factory.mktemp("console")
    with running_console(
        plane,
        folder,
        'front.login.audiences=["untrusted"]',
        variables={"SLUICE_CONSOLE_LEDGER": ledger.url},
        ledger_token=token_of("console"),
    ) as running:
        install_kinds(plane)
        store_teams(plane, admin, folder)
        with policy_in_force(plane):
            grant_roles(plane, admin)
            yield running


def record_traffic(folder):
    """Return the traffic events of a simulated release of `churn`."""
    folder.mkdir()
    with closing(SqliteLedger(build_site(folder).folder / ".sluice" / "ledger.db")) as local:
        entries = local.read_audit(AuditQuery(kinds=(AuditKind.TRAFFIC,))).entries
    names = ("id", "time", "kind", "actor", "deployment", "digest", "data")
    return [AuditEvent(**{name: getattr(one, name) for name in names}) for one in entries]


def store_teams(plane, admin, folder):
    body = Simulation(folder, "churn", "growth", "Low").deploy(2).until(phase="Progressing").body
    hidden = json.loads(json.dumps(body).replace("growth", SECRET))
    with plane.client() as client:
        for namespace in ("shop", "shop-staging", "bank"):
            make(client, namespace)
    for namespace, name in (("shop", "churn"), ("shop-staging", "ranking")):
        store_copy(admin, MODEL_DEPLOYMENT, body, namespace, name)
    for name in ("churn", SECRET):
        store_copy(admin, MODEL_DEPLOYMENT, hidden, "bank", name)
    store_copy(admin, INCIDENT, build_incident("churn"), "shop")
    store_copy(admin, INCIDENT, build_incident("churn", summary=SECRET), "bank")


def grant_roles(plane, admin):
    rule = {"apiGroups": ["sluice.dev"], "resources": ["modeldeployments"]}
    for name, rest in {
        "only-churn": {"verbs": ["get"], "resourceNames": ["churn"]},
        "only-deployments": {"verbs": ["get", "list"]},
    }.items():
        role = {"metadata": {"name": name}, "rules": [rule | rest]}
        admin.post(build_rbac_kind("ClusterRole"), role)
    grant(plane, NARROW, "only-churn", "bank")
    grant(plane, NARROW, "only-deployments", "shop")
    grant(plane, ADMIN, "sluice-viewer")
    for namespace in ("shop", "shop-staging"):
        grant(plane, VIEWER, "sluice-viewer", namespace)
    for role in TEAM_ROLES:
        grant(plane, RELEASER, role, "shop")
        grant(plane, BANKER, role, "bank")


def fill_path(path, namespace):
    name = "churn-1" if path.startswith("/incidents") else "churn"
    known = {"namespace": namespace, "name": name, "key": "abort", "verb": "approve"}
    return re.sub(r"\{(\w+)[^}]*\}", lambda found: known.get(found[1], "1"), path)


def request_all(client, namespace):
    """Request each route for a namespace. A form has a valid CSRF token."""
    client.get("/")
    form = {"csrf": client.cookies["__Host-sluice-csrf"]}
    query = {"namespace": namespace, **PARAMETERS}
    return {
        (method, path): client.request(
            method, fill_path(path, namespace), params=query, data=form if method == "POST" else {}
        )
        for method, path in ROUTES
    }


def test_a_member_logs_in_sees_all_own_namespaces_and_signs_out(site, browser):
    with site.open_page(browser, VIEWER) as page:
        expect(page.locator("#user")).to_have_text(VIEWER)
        for path in ("shop/churn", "shop-staging/ranking"):
            expect(page.locator(f'a[href="/deployments/{path}"]').first).to_be_visible()
        assert "bank" not in page.content()
        site.front.provider.claims["email"] = GUEST
        page.get_by_role("link", name="Sign out").click()
        expect(page.locator("#cause")).to_contain_text("list modeldeployments")
        expect(page.locator("#user")).to_have_text(GUEST)


def test_an_issuer_that_the_api_server_does_not_trust_is_explained(site, browser):
    with site.open_page(browser, VIEWER, aud="untrusted") as page:
        expect(page.locator("h1")).to_have_text("You are not logged in")
        expect(page.locator("#cause")).to_contain_text("trust the issuer https://login.example.com")
        check_page(page, "cluster-untrusted")


def test_a_team_gets_nothing_of_another_on_any_route(site):
    with site.log_in(BANKER) as client:
        shown = {key for key, one in request_all(client, "bank").items() if SECRET in one.text}
    assert {("GET", "/"), ("GET", "/deployments/{namespace}/{name}/review")} <= shown
    with site.log_in(RELEASER) as client:
        foreign, own = request_all(client, "bank"), request_all(client, "shop")
        lists = [client.get(path) for _, path in ROUTES if "{" not in path]
    assert {key: one.status_code for key, one in foreign.items()} == dict.fromkeys(ROUTES, 403)
    assert [key for key, one in own.items() if one.status_code in {401, 403, 500}] == []
    responses = (*foreign.values(), *own.values(), *lists)
    assert [str(one.url) for one in responses if SECRET in one.text] == []


def test_a_releasers_click_makes_one_action_under_that_name(site, browser, admin):
    with site.open_page(browser, RELEASER, "/deployments/shop/churn") as page:
        page.locator("#action-abort").click()
        page.get_by_label("Reason").fill("Customers report wrong prices")
        page.get_by_role("button", name="Abort").dblclick()
        expect(page.locator("#notice")).to_contain_text("Abort")
    (action,) = admin.list(ROLLOUT_ACTION, "shop")
    assert (action["spec"]["verb"], action["spec"]["by"]) == ("Abort", RELEASER)


def test_a_viewer_sees_disabled_buttons_and_can_change_nothing(site, browser):
    with site.open_page(browser, VIEWER, "/deployments/shop/churn") as page:
        expect(page.locator("#action-abort")).to_be_disabled()
        expect(page.locator("#actions")).to_contain_text("sluice-releaser")
        check_page(page, "cluster-viewer")
    with site.log_in(VIEWER) as client:
        responses = request_all(client, "shop")
    assert {one.status_code for (method, _), one in responses.items() if method == "POST"} == {403}


def test_every_form_requires_the_csrf_token_and_the_consoles_origin(site):
    paths = [fill_path(path, "shop") for method, path in ROUTES if method != "GET"]
    assert paths
    with site.log_in(RELEASER) as client:
        client.get("/")
        form = {"csrf": client.cookies["__Host-sluice-csrf"]}
        for path in paths:
            for data in ({}, {"csrf": "guess"}):
                response = client.post(path, data=data)
                assert response.status_code == 403
                assert "form has expired" in Html(response)["cause"]
            foreign = {"origin": "https://mlflow.example.com"}
            assert client.post(path, data=form, headers=foreign).status_code == 403


def test_user_headers_mean_nothing(site):
    forged = dict.fromkeys(
        ("x-forwarded-user", "x-remote-user", "kubeflow-userid", "impersonate-user"), ADMIN
    )
    with site.log_in(VIEWER) as client:
        response = client.get("/", headers=forged)
        assert Html(response)["user"] == VIEWER
        unsigned = site.front.sign(email=ADMIN, alg="none")
        assert ADMIN not in client.get("/", headers={"x-sluice-id-token": unsigned}).text
    signed_by_another = f"{site.front.sign(email=ADMIN).rpartition('.')[0]}.c2lnbmF0dXJl"
    with httpx.Client(base_url=f"http://127.0.0.1:{site.port}", trust_env=False) as direct:
        for token in ("", unsigned, signed_by_another, "not a token"):
            headers = forged | {"host": HOST, "x-sluice-id-token": token}
            for method, path in ROUTES:
                response = direct.request(method, fill_path(path, "shop"), headers=headers)
                assert response.status_code == 401


def test_concurrent_users_share_connections_but_not_credentials(site):
    with site.log_in(VIEWER) as viewer, site.log_in(BANKER) as banker, ThreadPoolExecutor(4) as on:
        pages = list(on.map(lambda client: client.read("/"), [viewer, banker] * 6))
    seen = [(page["user"], SECRET in page["content"]) for page in pages]
    assert seen == [(VIEWER, False), (BANKER, True)] * 6


def test_a_session_is_renewed_during_a_refresh_and_ends_without_a_refresh_token(site):
    refresh = {"accept": "*/*", "sluice-refresh": "1"}
    with site.log_in(VIEWER) as client:
        for name in SESSION_COOKIES:
            client.cookies.delete(name)
        assert Html(client.get("/", headers=refresh))["user"] == VIEWER
        client.cookies.clear()
        assert client.get("/", headers=refresh).status_code == 401


def test_a_form_that_is_sent_after_the_session_ended_reports_that_nothing_changed(site, browser):
    with site.open_page(browser, RELEASER, "/deployments/shop/churn") as page:
        page.locator("#action-abort").click()
        page.get_by_label("Reason").fill("Customers report wrong prices")
        page.context.clear_cookies()
        page.get_by_role("button", name="Abort").click()
        expect(page.locator("body")).to_contain_text("nothing was changed")


def test_an_expired_token_gets_a_page_that_says_what_to_do(site):
    expired = site.front.sign(email=VIEWER, exp=int(time.time()) - 600)
    headers = {"host": HOST, "x-sluice-id-token": expired}
    response = httpx.get(f"http://127.0.0.1:{site.port}/", headers=headers, trust_env=False)
    assert response.status_code == 401
    assert "session has expired" in Html(response)["cause"]
    assert "sign-out" in Html(response)
    with site.front.open_client(authorization=f"Bearer {expired}") as client:
        assert "open /oauth2/signout" in client.get(ADDRESS).text


def test_a_member_of_many_groups_can_log_in(site):
    with site.log_in(VIEWER, groups=[*MANY_GROUPS, "data-science"]) as client:
        assert client.read("/")["user"] == VIEWER


def test_other_services_do_not_receive_the_token(site):
    with site.log_in(VIEWER) as client:
        headers = client.get("https://mlflow.example.com").json()["headers"]
    assert not {"cookie", "authorization", "x-sluice-id-token"} & headers.keys()


def test_a_reviewer_labels_a_row_without_access_to_secrets(site, ledger):
    with site.log_in(RELEASER) as client:
        page = client.read("/deployments/shop/churn/review")
        assert "shop-only" in page["inputs"]
        assert client.submit(page, "label", label="1").status_code == 200
    with ledger.ledger("reviewer") as reader:
        (row,) = reader.in_namespace("shop").read_reviews("churn", 0, labelled=True).rows
    assert row.labelled_by == RELEASER


def test_an_auditor_reads_only_the_namespaces_part_of_the_log(site):
    fields = {"time": "2026-03-02", "id": SECRET[:-1], "model": "sha256:a", "run": "1"}
    with site.log_in(RELEASER) as client:
        pages = {one: client.get("/audit", params=fields | {"question": one}) for one in QUESTIONS}
        log = client.get("/audit", params={"question": "log"})
        form = {"csrf": client.cookies["__Host-sluice-csrf"]}
        dossier = client.post("/deployments/shop/churn/history/dossier", data=form)
    assert "shop-only" in log.text
    assert "sluice audit" in pages.pop("verify").text
    assert [name for name, one in pages.items() if one.status_code >= 500] == []
    with ZipFile(BytesIO(dossier.content)) as archive:
        files = b"".join(map(archive.read, archive.namelist())).decode()
    assert "could not be verified" in files
    assert SECRET not in files + "".join(one.text for one in (log, *pages.values()))


def test_the_consoles_ledger_client_stays_in_the_namespace(site, plane, ledger):
    backends = Backends(
        namespaces=frozenset(),
        ledger=ledger.url,
        ledger_token_file=site.front.folder / "ledger-token",
        registry="",
        feature_stores={},
    )
    with choose_installation(
        Target(kubeconfig=plane.kubeconfig_for(GUEST), namespace="shop")
    ).share_login() as shared:
        target = replace(shared, session=replace(shared.session, backends=backends))
        with open_named_ledger(target, None, "audit") as log:
            assert {one.namespace for one in log.read_audit(AuditQuery()).entries} == {"shop"}
            with pytest.raises(LedgerError, match="expected shop"):
                log.read_audit(AuditQuery(namespace="bank"))
            assert len(log.read_audit(AuditQuery(kinds=(AuditKind.RESTORE,))).entries) == 1
            with pytest.raises(LedgerError, match="only the records of namespace shop"):
                log.export_audit()
            with pytest.raises(LedgerError, match="only the records of namespace shop"):
                log.in_namespace("")


def read_through_port_forwards(ledger, folder):
    """Return what each of six threads read, and the requests to the API server."""

    def read(target):
        with open_named_ledger(target, None, "review") as opened:
            assert dict(os.environ) == variables
            return repr([opened.read_reviews("churn", 0, labelled=one) for one in (False, True)])

    with forwarding_api(folder) as api, ThreadPoolExecutor(6) as threads:
        cluster = ForwardedInstallation(api=api, folder=folder)
        cluster.install(build_objects())
        cluster.connect("sluice-ledger", ledger.url)
        with choose_installation(
            Target(kubeconfig=api.write_kubeconfig(), namespace="shop")
        ).share_login() as shared:
            variables = dict(os.environ)
            return list(threads.map(read, [shared] * 6)), api.requests


def test_threads_read_the_ledger_through_port_forwards_without_changing_variables(ledger, tmp_path):
    with ThreadPoolExecutor(1) as other:  # the browser occupies this thread's event loop
        found, requests = other.submit(read_through_port_forwards, ledger, tmp_path).result()
    assert all("shop-only" in one and SECRET not in one for one in found)
    assert len(requests) <= 10 * len(found)


def test_rights_on_named_objects_and_single_kinds_count(site, plane):
    access = choose_installation(Target(kubeconfig=plane.kubeconfig_for(NARROW))).open_access()
    assert access.find_denial(VIEW_DEPLOYMENTS, "bank", "churn") == ""
    assert "get modeldeployments" in access.find_denial(VIEW_DEPLOYMENTS, "bank", SECRET)
    with pytest.raises(NotFoundError):
        access.find_denial(VIEW_DEPLOYMENTS, "shop", "churn?x")
    with pytest.raises(ForbiddenError, match="list modeldeployments"):
        access.list_objects(MODEL_DEPLOYMENT, "bank")
    assert access.list_objects(INCIDENT, "shop") == []
    assert access.list_denied(INCIDENT, "shop") == ["shop"]


def test_a_user_with_rights_everywhere_is_offered_the_namespaces_with_deployments(site, plane):
    access = choose_installation(Target(kubeconfig=plane.kubeconfig_for(ADMIN))).open_access()
    assert access.namespaces == ("bank", "shop", "shop-staging")
    assert len(access.list_objects(MODEL_DEPLOYMENT)) == 4


def test_a_kubeconfig_shows_the_namespaces_of_its_contexts_and_those_opened(site, plane):
    file = plane.kubeconfig_for(VIEWER)
    config = json.loads(file.read_text())
    for name in ("shop", "bank"):
        context = {"cluster": "tests", "user": "tests", "namespace": name}
        config["contexts"].append({"name": name, "context": context})
    file.write_text(json.dumps(config))
    with open_console(Target(kubeconfig=file, context="tests")) as client:
        first = client.get("/").text
        client.read("/?namespace=shop-staging")
        second = client.get("/").text
    assert "/deployments/shop/churn" in first
    assert "/deployments/shop-staging/ranking" in second
    assert "bank" not in second


def test_impersonation_acts_as_a_listed_user_with_a_token_that_the_cluster_does_not_trust(
    site, plane, tmp_path, monkeypatch
):
    provider, authority = IdentityProvider("ES256"), Authority.fresh()
    listed = {"enabled": True, "users": [VIEWER], "groups": ["data-science"]}
    objects = render_console(f"console.impersonation={json.dumps(listed)}", namespace="platform")
    for name, value in prepare_pod(plane, objects, tmp_path, 1).items():
        monkeypatch.setenv(name, value)
    grant(plane, f"oidc:{VIEWER}", "sluice-viewer", "bank")
    settings = read_settings(os.environ)

    def request(user):
        token = provider.sign("sluice", email=user, groups=["data-science", "system:masters"])
        headers = {"host": HOST, "x-sluice-id-token": token, "impersonate-user": ADMIN}
        return httpx.get(address, headers=headers, trust_env=False, timeout=60)

    with provider.serve(*authority.server("127.0.0.1").write(tmp_path, "tls")) as keys:
        trust = {"jwks_uri": keys, "ca_bundle": authority.certificate.decode()}
        update = {"impersonation": settings.impersonation.model_copy(update=trust)}
        with serve_app(build_app(settings.model_copy(update=update)), "", 0) as address:
            eventually(lambda: request(VIEWER).is_success)  # the chart's role takes a moment
            page, refused = request(VIEWER), request(ADMIN)
    assert Html(page)["user"] == f"oidc:{VIEWER}"
    assert SECRET in page.text
    assert "shop" not in page.text
    assert refused.status_code == 403
    own = plane.kubeconfig_for_service_account("platform", "sluice-console")
    api = KubernetesClient(login(own))
    for headers in (
        [("Impersonate-User", ADMIN)],
        [("Impersonate-User", f"oidc:{VIEWER}"), ("Impersonate-Group", "system:masters")],
    ):
        with pytest.raises(ForbiddenError, match="cannot impersonate"):
            api.with_credentials(headers).whoami()


def test_the_service_account_only_lists_namespaces_and_no_log_has_a_token(site, plane):
    with site.log_in(VIEWER) as client:
        client.read("/")
        client.get("/last")
    eventually(lambda: "/last" in site.read_logs())
    assert "eyJ" not in site.read_logs()
    assert token_of("console") not in site.read_logs()
    assert "Traceback" not in site.read_logs()
    own = plane.requests("system:serviceaccount:sluice:sluice-console")
    assert {(one.verb, one.resource) for one in own} == {("list", "namespaces")}
