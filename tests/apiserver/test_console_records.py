"""Who can read the audit log and the review queue in the console, if teams share a ledger."""

import io
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from zipfile import ZipFile

import pytest
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Backends, Target
from sluice_console.app import create_app
from sluice_console.login import SecretLogin
from sluice_console.server import serve_app
from sluice_ledger.audit import AuditEvent, AuditKind
from support.admission.objects import deployment
from support.console.client import ConsoleClient, Html
from support.console.cluster import grant
from support.kube.sluice_kinds import install_kinds, policy_in_force, resource
from support.ledger.review_rows import enqueue, review_row
from support.ledger.service import service, token_of
from support.ledger.world import shared_postgres

OWN, FOREIGN = "records-shop", "records-bank"
PAGE = f"/deployments/{OWN}/churn"


def fill(ledger, namespace: str) -> None:
    """Store a release, a prediction and a row that name their namespace."""
    model = f"{namespace}-model"
    stable = {"revision": "churn-1", "model": model, "uri": "models:/churn/3", "digest": ""}
    revisions = [stable | {"role": "stable", "weight": 100, "mirror": 0}]
    data = {"epoch": 1, "phase": "Healthy", "revisions": revisions}
    now = datetime.now(UTC)
    view = ledger.in_namespace(namespace)
    view.append_audit(
        [AuditEvent(id="a", time=now, kind=AuditKind.TRAFFIC, deployment="churn", data=data)]
    )
    inputs = {"customer": f"{namespace}-customer"}
    enqueue(view, [review_row("r1", inputs, deployment="churn", revision="churn-1")])


@contextmanager
def open_in_role(plane, backends: Backends, role: str):
    user = f"{role}-of-shop@example.com"
    grant(plane, user, f"sluice-{role}", OWN)
    with choose_installation(Target(kubeconfig=plane.kubeconfig_for(user))).share_login() as target:
        login = SecretLogin(Target(session=replace(target.session, backends=backends)))
        with serve_app(create_app(login), login.secret, 0) as url:
            options = {"follow_redirects": True, "timeout": 60, "trust_env": False}
            with ConsoleClient(base_url=url.partition("/?")[0], **options) as client:
                client.get(url, follow_redirects=False)
                yield client


@pytest.fixture(scope="module")
def site(control_plane, tmp_path_factory):
    """Yield the ledger, and a function that opens the Pod's pages for a role in `OWN`."""
    folder = tmp_path_factory.mktemp("records")
    (folder / "token").write_text(token_of("all"))
    install_kinds(control_plane)
    with ExitStack() as stack:
        stack.enter_context(policy_in_force(control_plane))
        admin = stack.enter_context(control_plane.client())
        address = stack.enter_context(service(shared_postgres().database(), folder))
        ledger = stack.enter_context(closing(address.ledger()))
        for namespace in (FOREIGN, OWN):
            admin.post("/api/v1/namespaces", json={"metadata": {"name": namespace}})
            admin.post(resource(namespace), json=deployment()).raise_for_status()
            stack.callback(admin.delete, resource(namespace))
            fill(ledger, namespace)
        backends = Backends(
            namespaces=frozenset(),
            ledger=address.url,
            ledger_token_file=folder / "token",
            registry="",
            feature_stores={},
        )

        yield ledger, partial(open_in_role, control_plane, backends)


def test_a_viewer_reads_neither_the_log_nor_the_rows(site):
    with site[1]("viewer") as console:
        assert f"{OWN}-model" not in console.read(f"{PAGE}/history")["content"]
        assert "sluice-auditor" in console.read(f"/audit?namespace={OWN}", 403)["denial"]
        assert "sluice-reviewer" in console.read(f"{PAGE}/review", 403)["cause"]
        token = next(value for name, value in console.cookies.items() if name.endswith("csrf"))
        for path in ("review", "history/dossier"):
            response = console.post(f"{PAGE}/{path}", data={"csrf": token, "label": "1"})
            assert (response.status_code, "You need" in Html(response)["cause"]) == (403, True)


def test_an_auditor_reads_only_the_log_of_the_own_namespace(site):
    with site[1]("auditor") as console:
        for question in ("inventory", "log", "at&time=now", "request&id=r1"):
            text = console.read(f"/audit?namespace={OWN}&question={question}")["content"]
            assert (f"{OWN}-model" in text, FOREIGN in text) == (True, False)
        page = console.read(f"/audit?namespace={OWN}&question=verify&run=1")
        assert ("cannot-verify" in page, "verification" in page) == (True, False)
        token = next(value for name, value in console.cookies.items() if name.endswith("csrf"))
        response = console.post(f"{PAGE}/history/dossier", data={"csrf": token})
        with ZipFile(io.BytesIO(response.content)) as archive:
            text = b"".join(map(archive.read, archive.namelist())).decode()
        assert ("could not be verified" in text, "did not pass" in text) == (True, False)
        assert (f"{OWN}-model" in text, FOREIGN in text) == (True, False)
        console.read(f"/audit?namespace={FOREIGN}", 403)
        console.read(f"{PAGE}/review", 403)


def test_a_reviewer_labels_the_rows_of_the_own_namespace_under_the_verified_name(site):
    ledger, open_as = site
    with open_as("reviewer") as console:
        page = console.read(f"{PAGE}/review")
        assert f"{OWN}-customer" in page["inputs"]
        console.submit(page, "label", label="1", by="other@example.com")
        console.read(f"/deployments/{FOREIGN}/churn/review", 403)
        console.read(f"/audit?namespace={OWN}", 403)
    for namespace, names in ((OWN, ["reviewer-of-shop@example.com"]), (FOREIGN, [])):
        rows = ledger.in_namespace(namespace).read_reviews("churn", 0, labelled=True).rows
        assert [one.labelled_by for one in rows] == names
