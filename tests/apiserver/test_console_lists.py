"""Later requests for a long list read only its changes, with the user's own rights."""

import pytest
from sluice.services.installation import access as kept_lists
from sluice.services.installation.access import KeptLists
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError, UnavailableError
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT, name_of
from support.admission.objects import deployment
from support.console.client import Html, open_console
from support.console.cluster import grant
from support.eventually import eventually
from support.kube.sluice_kinds import install_kinds, policy_in_force, resource

SHOP, BANK = "lists-shop", "lists-bank"
VIEWER, OUTSIDER = "viewer-of-lists@example.com", "outsider-of-lists@example.com"


@pytest.fixture(scope="module")
def plane(control_plane):
    install_kinds(control_plane)
    with policy_in_force(control_plane), control_plane.client() as admin:
        for namespace, user in ((SHOP, VIEWER), (BANK, OUTSIDER)):
            admin.post("/api/v1/namespaces", json={"metadata": {"name": namespace}})
            grant(control_plane, user, "sluice-viewer", namespace)
        yield control_plane


@pytest.fixture
def admin(plane, monkeypatch):
    """Yield a client. Three deployments exist, which count as a long list."""
    monkeypatch.setattr(kept_lists, "MIN_OBJECTS", 3)
    # a watch that a busy machine delays would rightly be followed by a list
    monkeypatch.setattr("sluice_kube.client._WHOLE_WATCH_SECONDS", (0.95, 60))
    with plane.client() as client:
        for name in "abc":
            create(client, name)
        yield client
        client.delete(resource(SHOP)).raise_for_status()


@pytest.fixture
def listings(monkeypatch):
    """Return the namespaces whose deployments have been listed in full."""
    found, original = [], KubernetesClient.list

    def record(api, kind, namespace="", **options):
        found.extend([namespace] if kind == MODEL_DEPLOYMENT else [])
        return original(api, kind, namespace, **options)

    monkeypatch.setattr(KubernetesClient, "list", record)
    return found


def create(client, name):
    body = deployment()
    client.post(resource(SHOP), json=body | {"metadata": {"name": name}}).raise_for_status()


def set_owner(client, name, owner):
    change = {"spec": {"governance": {"owner": owner}}}
    merge = {"content-type": "application/merge-patch+json"}
    client.patch(f"{resource(SHOP)}/{name}", json=change, headers=merge).raise_for_status()


def refresh(plane, user, kept, *, is_refresh=True):
    access = choose_installation(Target(kubeconfig=plane.kubeconfig_for(user))).open_access()
    access.share_lists(kept, is_refresh=is_refresh)
    return access.list_objects(MODEL_DEPLOYMENT, SHOP)


def test_a_refresh_shows_what_was_added_changed_and_deleted(plane, admin, listings, monkeypatch):
    def read_changes():
        page = Html(console.get("/", headers={"sluice-refresh": "1"}))
        assert [one for one in "abcd" if f"deployment-{SHOP}.{one}" in page] == list("bcd")
        assert "pricing" in page[f"deployment-{SHOP}.b"]
        return page

    for limit in ("MAX_GAP_SECONDS", "MAX_AGE_SECONDS"):
        monkeypatch.setattr(kept_lists, limit, 600)
    target = Target(kubeconfig=plane.kubeconfig_for(VIEWER), namespace=SHOP)
    with open_console(target) as console:
        console.read("/")
        create(admin, "d")
        admin.delete(f"{resource(SHOP)}/a").raise_for_status()
        set_owner(admin, "b", "pricing")
        refreshed = eventually(read_changes)
        assert listings == [SHOP]
    with open_console(target) as console:
        assert refreshed["rows"] == console.read("/")["rows"]
        assert listings == [SHOP, SHOP]


def test_a_second_load_gives_exactly_what_a_list_gives(plane, admin, listings):
    def load():
        return refresh(plane, VIEWER, kept, is_refresh=False)

    kept = KeptLists(lambda: 0.0)
    assert load() == load()
    admin.delete(f"{resource(SHOP)}/a").raise_for_status()
    admin.delete(f"{resource(SHOP)}/c").raise_for_status()
    for name in "da":
        create(admin, name)
    for owner in ("pricing", "sales"):
        set_owner(admin, "b", owner)
    loaded = load()
    assert listings == [SHOP]
    assert loaded == refresh(plane, VIEWER, KeptLists())
    assert list(map(name_of, loaded)) == list("abd")


@pytest.mark.parametrize("is_refresh", [True, False])
def test_a_kept_list_is_not_shown_to_another_team(plane, admin, is_refresh):
    kept = KeptLists()
    assert list(map(name_of, refresh(plane, VIEWER, kept))) == list("abc")
    with pytest.raises(ForbiddenError, match="list modeldeployments"):
        refresh(plane, OUTSIDER, kept, is_refresh=is_refresh)


def test_objects_are_listed_again_when_old_and_after_a_gap(plane, admin, listings, monkeypatch):
    now, counts = 0.0, []
    kept = KeptLists(lambda: now)
    monkeypatch.setattr(kept_lists, "MAX_AGE_SECONDS", 15)
    for now in (0, 9, 16, 27):  # noqa: B007 - the clock reads it
        refresh(plane, VIEWER, kept)
        counts.append(len(listings))
    assert counts == [1, 1, 2, 3]


def test_objects_are_listed_if_a_watch_fails(plane, admin, listings, monkeypatch):
    def fail(*_):
        raise UnavailableError("the watch cache is starting", code="ServerError")

    kept = KeptLists(lambda: 0.0)
    monkeypatch.setattr(KubernetesClient, "update_list", fail)
    assert refresh(plane, VIEWER, kept) == refresh(plane, VIEWER, kept)
    assert listings == [SHOP, SHOP]


def test_an_updated_list_keeps_the_order_of_the_api_server(plane, admin):
    prefix = SHOP.partition("-")[0]
    admin.post("/api/v1/namespaces", json={"metadata": {"name": prefix}}).raise_for_status()
    admin.post(resource(prefix), json=deployment()).raise_for_status()
    api = KubernetesClient(login(plane.kubeconfig))
    listed = api.list(MODEL_DEPLOYMENT)
    assert api.update_list(MODEL_DEPLOYMENT, "", listed) == listed


def test_a_list_whose_changes_are_no_longer_known_is_not_updated(plane, admin):
    api = KubernetesClient(login(plane.kubeconfig))
    earlier = api.list(MODEL_DEPLOYMENT, SHOP)
    earlier.version = 1
    set_owner(admin, "b", "pricing")
    assert api.update_list(MODEL_DEPLOYMENT, SHOP, earlier) is None
    assert api.relist(MODEL_DEPLOYMENT, SHOP, earlier) is None
