"""One browser follows a good candidate through approval to promotion, and a bad one to rollback.

In local mode, Envoy and the model servers are real. In the cluster, the API server, the operator,
Prometheus and the front's login are real, and Seldon is a double.
"""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass

import pytest
from playwright.sync_api import Page, expect
from sluice.services.installation.target import Target
from sluice.services.rollouts.status import open_rollouts
from sluice_console.server import serve_console
from sluice_core.user import find_user
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL
from sluice_package.package import ModelPackage
from support.console.browser import open_page, visit
from support.console.cluster import grant, running_console
from support.kube.shared_plane import borrow_control_plane
from support.kube.sluice_kinds import install_kinds, policy_in_force
from support.local.packages import RARE
from support.local.world import NAME, laptop_in
from support.operator.stage import BAD, BETTER, GOOD, NAMESPACE, stage_on
from support.rollout.clearance import GOVERNANCE, OWNER, VALIDATOR, digest_of, policy_body

pytestmark = pytest.mark.timeout(900)
ROLLOUT_MS = 240_000
ROLES = ((OWNER, "owner"), (OWNER, "releaser"), (VALIDATOR, "validator"))
STEPS = [
    {"setWeight": 50},
    {"analysis": {"gates": ["slo"], "minDuration": "1s", "maxDuration": "10m"}},
    {"approval": {}},
]
SLO = {
    "name": "slo",
    "metric": "ErrorRate",
    "comparison": "Absolute",
    "margin": "0.1",
    "maxBurst": 1,
}
PLAN = {
    "strategy": {"type": "Canary", "steps": STEPS},
    "gates": [SLO],
    "rollback": {"bake": "0s"},
    "progressDeadline": "10m",
    "governance": GOVERNANCE,
}


@dataclass(frozen=True, kw_only=True)
class Site:
    """An installation whose first model serves, and whose policy requires two approvals."""

    target: Target
    deploy: Callable[[bool], object]
    """Applies a new model, which is good or bad."""
    log_in: Callable[[str], AbstractContextManager[Page]]
    releaser: str


@pytest.fixture
def local(browser, tmp_path):
    with (
        laptop_in(tmp_path, in_process=True) as laptop,
        serve_console(Target(home=laptop.home.root), 0) as address,
    ):

        def deploy(is_good):
            package = laptop.package(knows_rare=is_good)
            model = {"uri": package.as_uri(), "digest": ModelPackage.open(package).digest}
            laptop.apply(package, model=model, **PLAN | {"gates": [SLO | {"margin": "0.5"}]})

        laptop.serve_first()
        laptop.sluice("apply", "-f", laptop.write(policy_body()))
        with laptop.users(per_second=40, region=RARE, users=100_000):
            yield Site(
                target=Target(home=laptop.home.root),
                deploy=deploy,
                log_in=lambda _: open_page(browser, address),
                releaser=find_user(),
            )


@pytest.fixture
def cluster(browser, tmp_path_factory):
    with (
        borrow_control_plane() as plane,
        stage_on(plane, tmp_path_factory.mktemp("stage")) as stage,
        running_console(plane, tmp_path_factory.mktemp("console")) as console,
    ):

        def deploy(is_good):
            uri = BETTER if is_good else BAD
            stage.apply(NAME, uri, **PLAN, model={"uri": uri, "digest": digest_of(uri)})

        install_kinds(plane)
        stage.start_operator()
        stage.serving(NAME, GOOD)
        stage.cluster.create(GOVERNANCE_POLICY, policy_body())
        with policy_in_force(plane):
            for user, role in ROLES:
                grant(plane, user, f"sluice-{role}", NAMESPACE)
            yield Site(
                target=Target(kubeconfig=plane.kubeconfig, namespace=NAMESPACE),
                deploy=deploy,
                log_in=lambda user: console.open_page(browser, user),
                releaser=OWNER,
            )


def approve(page, role, user):
    """Approve the model that the overview lists as waiting."""
    visit(page, "/")
    waiting = page.get_by_role("listitem").filter(has_text="waits for approval")
    waiting.get_by_role("link").last.click()
    page.locator(f"#approve-{role}").click()
    page.get_by_label("Reason").fill("The evaluation looks right.")
    for name in page.get_by_label("Your name").all():
        name.fill(user)
    page.locator("#decide").get_by_role("button", name="Approve").click()
    expect(page.locator("#notice")).to_be_visible()
    expect(page.locator("#decisions")).to_contain_text(user)


def wait_for(page, selector, text):
    """Wait without reloading the page."""
    expect(page.locator(selector)).to_contain_text(text, timeout=ROLLOUT_MS)


@pytest.mark.parametrize("mode", ["local", "cluster"])
def test_a_good_candidate_is_approved_and_promoted_and_a_bad_one_is_rolled_back(mode, request):
    site = request.getfixturevalue(mode)
    rollouts = open_rollouts(site.target)
    with site.log_in(OWNER) as page, site.log_in(VALIDATOR) as validator:

        def release(is_good):
            site.deploy(is_good)
            approve(validator, "validator", VALIDATOR)
            validator.goto("about:blank")
            approve(page, "owner", OWNER)
            page.get_by_role("link", name="Rollout", exact=True).click()

        start = validator.url
        release(is_good=True)
        expect(page.locator("#action-promote")).to_be_visible(timeout=ROLLOUT_MS)
        wait_for(page, "#gate-slo .badge >> nth=0", "Safe")
        good = rollouts.status(NAME).candidate.name
        page.locator("#action-promote").click()
        page.locator("#confirm").get_by_role("button").first.dblclick()
        wait_for(page, "#heading", "Healthy")
        assert rollouts.status(NAME).stable.name == good

        validator.goto(start)
        release(is_good=False)
        wait_for(page, "#heading", "Rolled back")
        wait_for(page, "#status", re.compile(r"was rolled back.*slo", re.DOTALL))
        wait_for(page, "#gate-slo .badge >> nth=0", "Harm")
        visit(page, "/")
        expect(page.get_by_role("listitem").filter(has_text="was rolled back")).to_be_visible()

    assert rollouts.status(NAME).stable.name == good
    actions = [(one["spec"]["verb"], one["spec"]["by"]) for one in rollouts.actions(NAME)]
    assert actions == [("Promote", site.releaser)]
    approvals = rollouts.cluster.list(MODEL_APPROVAL, rollouts.namespace)
    assert sorted(one["spec"]["by"] for one in approvals) == [OWNER, OWNER, VALIDATOR, VALIDATOR]
