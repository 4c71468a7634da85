"""A deployment follows an alias in a real MLflow and writes the outcome back."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest
from sluice.services.installation.registry import WorkspaceRegistry
from sluice_cli.rollouts import PROMOTED, UNDECIDED
from sluice_core.api.trainingrun import TrainingRunSpec
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_monitor.retraining.launcher import Report
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_monitor.retraining.runs import create_run, list_runs
from sluice_operator.local_mode.home import Home
from sluice_operator.registry.alias_poller import MAX_SINGLE_LOOKUPS, AliasPoller, Subscription
from sluice_operator.registry.interface import MAX_FAILURES
from sluice_operator.registry.uri import RegisteredModel
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.messages import assert_message
from support.models.mlflow_app import digest_of
from support.monitor.retraining_world import ScriptedLauncher
from support.rollout.screens import read_exit_code

CHALLENGER, CHAMPION = "models:/churn@challenger", "models:/churn@champion"
BAKE = {"rollback": {"bake": "1h"}}
both = pytest.mark.parametrize("registry", ["server", "workspace"], indirect=True)


@pytest.fixture
def registry(request, mlflow):
    is_workspace = getattr(request, "param", "") == "workspace"
    return WorkspaceRegistry(mlflow.uri) if is_workspace else mlflow.open_registry()


@pytest.fixture
def laptop(tmp_path, registry):
    """Versions 1 and 2 are good, 3 fails."""
    made = SimulatedLaptop(home=Home(root=tmp_path), registry=registry)
    made.world.behaviours |= {uri("1"): HEALTHY, uri("2"): HEALTHY, uri("3"): FAILING}
    return made


def apply(laptop, source=CHALLENGER, model=(), **spec):
    laptop.home.apply(wanted("", model={"uri": source, **dict(model)}, **spec))
    return laptop


def serve(laptop, source=CHALLENGER, model=(), **spec):
    apply(laptop, source, model, **spec).until(Phase.HEALTHY).run(1)


def ask(laptop, verb):
    laptop.home.ask(NAME, verb, laptop.home.rollouts.revision_for(NAME, verb), "")
    return laptop


def history(laptop):
    return [f"{one.revision.uri.rpartition('/')[2]} {one.outcome}" for one in laptop.status.history]


def conditions(laptop):
    return {one["type"]: one for one in laptop.home.rollouts.find(NAME)["status"]["conditions"]}


def watch_result(laptop):
    body = laptop.home.rollouts.find(NAME)
    return read_exit_code(body)


@both
def test_a_moved_alias_is_rolled_out_and_the_outcome_written_back(laptop, mlflow):
    serve(laptop)
    assert mlflow.champion == 1
    mlflow.move(2)
    laptop.until(Phase.PROGRESSING).until(Phase.HEALTHY).run(1)
    assert (laptop.status.stable.uri, laptop.status.stable.digest) == (uri("2"), digest_of(2))
    assert laptop.home.rollouts.find(NAME)["metadata"]["generation"] == 1
    assert {one.equal for one in laptop.home.replay(NAME, 2)} == {True}
    assert mlflow.champion == 2
    cause = laptop.status.history[-1].cause
    assert_message(cause)
    assert mlflow.read_tags(2) == {
        "sluice.digest": digest_of(2),
        "sluice.rollout.deployment": "default/churn",
        "sluice.rollout.run": "churn-2",
        "sluice.rollout.outcome": "Promoted",
        "sluice.rollout.cause": cause,
        "sluice.verdict.default.churn-2": f"Promoted: {cause}",
    }


def test_a_rejected_version_waits_for_retry_and_is_reported_once(laptop, mlflow):
    serve(laptop)
    mlflow.move(3)
    laptop.until(Phase.ROLLED_BACK).run(1)
    verdict = mlflow.read_tags(3)["sluice.verdict.default.churn-2"]
    assert verdict.startswith("RolledBack: ")
    assert_message(verdict, "errors", mask=[r"\d[\d.,]*(e[+-]?\d+)?"])
    before = laptop.status
    mlflow.requests.clear()
    laptop.restart()
    assert laptop.run(6).status == before
    assert (mlflow.champion, set(mlflow.requests)) == (1, {"GET"})
    assert ask(laptop, ActionVerb.RETRY).run(1).status.attempt == 3


@pytest.mark.parametrize(("to", "ended"), [(1, "2 Reverted"), (3, "2 Superseded")])
def test_an_alias_that_moves_during_a_rollout_ends_it(laptop, mlflow, to, ended):
    serve(laptop)
    mlflow.move(2)
    laptop.until(Phase.PROGRESSING)
    mlflow.move(to)
    status = laptop.run(3).status
    assert (history(laptop)[1], (status.candidate or status.stable).uri) == (ended, uri(str(to)))
    assert mlflow.champion == 1


@pytest.mark.parametrize("alias", ["challenger", "champion"])
@pytest.mark.parametrize(("spec", "phase"), [(BAKE, Phase.BAKING), ({}, Phase.HEALTHY)])
def test_undo_persists_and_restores_the_previous_champion(laptop, mlflow, alias, spec, phase):
    mlflow.move(1, alias)
    serve(laptop, f"models:/churn@{alias}", **spec)
    mlflow.move(2, alias)
    laptop.until(Phase.PROGRESSING).until(phase).run(1)
    assert mlflow.champion == 2
    status = ask(laptop, ActionVerb.UNDO).run(12).status
    assert (status.stable.uri, status.candidate, mlflow.champion) == (uri("1"), None, 1)
    assert mlflow.read_tags(2)["sluice.rollout.outcome"] == "Undone"


def test_moving_the_alias_back_during_the_bake_restores_the_champion(laptop, mlflow):
    serve(laptop, **BAKE)
    mlflow.move(2)
    laptop.until(Phase.BAKING).run(1)
    mlflow.move(1)
    laptop.until(Phase.HEALTHY).run(1)
    assert (history(laptop), mlflow.champion) == (["1 Promoted", "2 Reverted"], 1)


@both
def test_the_champion_is_removed_when_an_external_model_serves_again(laptop, mlflow):
    laptop.world.behaviours["s3://models/own"] = HEALTHY
    serve(laptop, "s3://models/own")
    apply(laptop, **BAKE).until(Phase.BAKING).run(1)
    assert mlflow.champion == 1
    ask(laptop, ActionVerb.UNDO).until(Phase.ROLLED_BACK).run(1)
    assert mlflow.champion == 0


def test_a_follower_of_champion_restores_it_after_a_rollback_and_stays_idle(laptop, mlflow):
    mlflow.move(1, "champion")
    serve(laptop, CHAMPION)
    mlflow.move(3, "champion")
    laptop.until(Phase.ROLLED_BACK).run(6)
    assert (laptop.status.attempt, laptop.status.phase, mlflow.champion) == (2, Phase.HEALTHY, 1)


@pytest.mark.parametrize(
    ("tried", "end", "then"), [(2, Phase.HEALTHY, 3), (3, Phase.ROLLED_BACK, 2)]
)
def test_a_follower_of_champion_overwrites_no_later_move(laptop, mlflow, tried, end, then):
    mlflow.move(1, "champion")
    serve(laptop, CHAMPION)
    mlflow.move(tried, "champion")
    laptop.until(Phase.PROGRESSING).until(end)
    mlflow.move(then, "champion")
    assert (laptop.run(1).status.candidate.uri, mlflow.champion) == (uri(str(then)), then)


def test_a_deployment_can_opt_out_of_moving_the_champion(laptop, mlflow):
    serve(laptop, model={"setChampion": False})
    assert (mlflow.champion, mlflow.read_tags(1)["sluice.rollout.outcome"]) == (0, "Promoted")


def test_a_rollout_and_its_report_survive_an_outage_and_restarts(laptop, mlflow):
    serve(laptop)
    mlflow.move(2)
    laptop.until(Phase.PROGRESSING)
    mlflow.is_away = True
    laptop.restart()
    shown = conditions(laptop.until(Phase.HEALTHY).run(1))
    assert (history(laptop), mlflow.champion) == (["1 Promoted", "2 Promoted"], 1)
    assert shown["FollowingAlias"]["reason"] == "RegistryUnavailable"
    assert "503" in shown["RegistryUpdated"]["message"]
    assert (shown["Ready"]["status"], shown["Stalled"]["status"]) == ("True", "False")
    laptop.restart()
    mlflow.is_away = False
    assert "RegistryUpdated" not in conditions(laptop.run(2))
    assert (mlflow.champion, mlflow.read_tags(2)["sluice.rollout.outcome"]) == (2, "Promoted")


def test_a_deleted_version_does_not_block_the_report(laptop, mlflow):
    serve(laptop)
    mlflow.move(3)
    laptop.until(Phase.PROGRESSING)
    mlflow.client.delete_model_version("churn", "3")
    laptop.until(Phase.ROLLED_BACK).run(1)
    assert laptop.home.rollouts.find(NAME)["status"]["registry"]["reportedAttempt"] == 2


@both
def test_a_deleted_alias_leaves_traffic_as_it_is(laptop, mlflow):
    serve(laptop)
    before = laptop.status
    mlflow.client.delete_registered_model_alias("churn", "challenger")
    assert laptop.run(1).status == before
    following = conditions(laptop)["FollowingAlias"]
    assert (following["status"], following["reason"]) == ("False", "AliasNotFound")


def test_a_first_model_waits_for_its_alias(laptop, mlflow):
    apply(laptop, "models:/churn@next").run(1).restart()
    assert laptop.run(1).status.phase is Phase.PENDING
    assert_message(conditions(laptop)["Stalled"]["message"], "alias next not found")
    mlflow.move(2, "next")
    assert history(laptop.until(Phase.HEALTHY)) == ["2 Promoted"]


def test_a_missing_workspace_registry_is_reported_and_not_created(tmp_path):
    registry = WorkspaceRegistry(f"sqlite:///{tmp_path}/mlflow.db")
    laptop = apply(SimulatedLaptop(home=Home(root=tmp_path / "home"), registry=registry)).run(1)
    assert_message(conditions(laptop)["Stalled"]["message"], "sluice package")
    assert not (tmp_path / "mlflow.db").exists()
    laptop.home.delete(NAME)
    assert laptop.run(1).home.deployments() == ()


def test_a_spec_with_an_unresolved_alias_is_not_reported_as_promoted(laptop):
    serve(laptop, uri("1"))
    apply(laptop, "models:/churn@typo").look()
    assert conditions(laptop)["FollowingAlias"]["status"] == "Unknown"
    assert conditions(laptop)["Reconciling"]["observedGeneration"] == 1  # `kubectl wait` reads it
    assert watch_result(laptop) == watch_result(laptop.run(1)) == UNDECIDED


def test_an_alias_of_the_serving_version_starts_no_rollout(laptop):
    serve(laptop, uri("1"))
    apply(laptop).run(1)
    assert (laptop.status.attempt, watch_result(laptop)) == (1, PROMOTED)


def test_with_a_digest_the_alias_is_followed_to_that_package_only(laptop, mlflow):
    serve(laptop, model={"digest": digest_of(1)})
    mlflow.move(2)
    assert conditions(laptop.run(1))["FollowingAlias"]["reason"] == "DigestMismatch"
    assert laptop.status.attempt == 1
    status = apply(laptop, model={"digest": digest_of(2)}).run(1).status
    assert (status.attempt, status.candidate.uri) == (2, uri("2"))


def test_a_version_with_a_garbled_digest_is_not_followed(laptop, mlflow):
    serve(laptop)
    mlflow.client.set_model_version_tag("churn", "2", "sluice.digest", "todo")
    mlflow.move(2)
    assert conditions(laptop.run(1))["FollowingAlias"]["reason"] == "VersionInvalid"
    assert laptop.status.attempt == 1


def test_behind_ambassador_the_first_version_stays(laptop, mlflow):
    backend = {"type": "SeldonV1", "ingress": "Ambassador"}
    serve(laptop, backend=backend, strategy={"type": "Immediate"})
    mlflow.move(2)
    assert conditions(laptop.run(1))["FollowingAlias"]["reason"] == "IngressUnsupported"
    assert laptop.status.attempt == 1


def test_editing_monitor_and_retraining_disturbs_no_rollout(laptop, mlflow):
    serve(laptop)
    mlflow.move(2)
    before = laptop.until(Phase.PROGRESSING).run(3).status
    edits = {"monitor": {"owner": "ann", "review": {}}, "retraining": {"cronJob": "train"}}
    after = apply(laptop, **edits).run(0.5).status
    assert (after.step_since, after.routing) == (before.step_since, before.routing)
    assert after.gates["errors"].evidence.samples > before.gates["errors"].evidence.samples > 0
    assert {one.equal for one in laptop.until(Phase.HEALTHY).home.replay(NAME, 2)} == {True}


@both
def test_all_aliases_are_listed_page_by_page(registry, mlflow, monkeypatch):
    monkeypatch.setattr(f"{type(registry).__module__}.PAGE_SIZE", 1)
    mlflow.register("s3://models/fraud", name="fraud")
    mlflow.move(1, "next", "fraud")
    assert registry.list_aliases() == {("churn", "challenger"): "1", ("fraud", "next"): "1"}
    mlflow.client.delete_registered_model("fraud")


def test_a_thousand_deployments_cost_one_request_per_poll(registry, mlflow):
    aliases, poller = [f"a{n}" for n in range(2 * MAX_SINGLE_LOOKUPS)], AliasPoller(registry)
    for alias in aliases[:-1]:
        mlflow.move(1, alias)
    for n in range(1000):
        alias = RegisteredModel(name="churn", alias=aliases[n % len(aliases)])
        poller.subscribe(("ml", f"d{n}"), Subscription(alias=alias, digest="", known=None))

    def count_requests_and_news():
        news = []
        mlflow.requests.clear()
        poller.poll(news.append)
        return len(mlflow.requests), len(news)

    assert count_requests_and_news() == (2 * len(aliases), 1000)
    assert count_requests_and_news() == (1, 0)
    mlflow.move(2, "a7")
    assert count_requests_and_news() == (3, 1000 / len(aliases))
    mlflow.is_away = True
    assert count_requests_and_news() == (1 + MAX_FAILURES, 1000)


def look_up(poller, alias):
    wanted = Subscription(alias=RegisteredModel(name="churn", alias=alias), digest="", known=None)
    return poller.subscribe(("ml", alias), wanted)


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        ("401 Unauthorized", "RegistryRefused"),
        ("403 Forbidden", "RegistryRefused"),
        ("500 Internal Server Error", "RegistryUnavailable"),
    ],
)
def test_unreadable_aliases_block_no_others(registry, mlflow, status, reason):
    unreadable, poller = [f"a{n}" for n in range(MAX_FAILURES)], AliasPoller(registry)
    mlflow.errors = {f"name=churn&alias={alias}": status for alias in unreadable}
    for alias in (*unreadable, "challenger"):
        look_up(poller, alias)
    poller.poll(lambda _: None)
    for version in (2, 3):
        mlflow.move(version)
        poller.poll(lambda _: None)
        assert look_up(poller, "challenger").version.uri == uri(str(version))
    assert look_up(poller, "a0").reason == reason


def test_a_reregistered_model_is_read_again(registry, mlflow):
    poller = AliasPoller(registry)
    for alias in ("challenger", *(f"a{n}" for n in range(MAX_SINGLE_LOOKUPS))):
        look_up(poller, alias)
    poller.poll(lambda _: None)
    mlflow.client.delete_registered_model("churn")
    poller.poll(lambda _: None)
    mlflow.register("s3://models/other")
    mlflow.move(1)
    poller.poll(lambda _: None)
    assert look_up(poller, "challenger").version.source == "s3://models/other"


@both
def test_a_version_number_does_not_bring_a_rolled_back_version_back(laptop, mlflow):
    mlflow.client.set_model_version_tag("churn", "1", "sluice.rollout.outcome", "Undone")
    assert conditions(apply(laptop, uri("1")).run(2))["Stalled"]["reason"] == "VersionRejected"
    assert history(ask(laptop, ActionVerb.RETRY).until(Phase.HEALTHY)) == ["1 Promoted"]


@both
def test_a_recreated_deployment_does_not_serve_a_rolled_back_version(laptop, mlflow):
    serve(laptop)
    mlflow.move(3)
    laptop.until(Phase.ROLLED_BACK).run(1)
    laptop.home.delete(NAME)
    assert laptop.run(5).home.deployments() == ()
    stalled = conditions(apply(laptop).run(2))["Stalled"]
    assert_message(stalled["message"], "churn/3", "RolledBack", "default/")
    laptop.restart()
    assert (laptop.run(2).status.phase, mlflow.champion) == (Phase.PENDING, 1)
    assert conditions(laptop)["Stalled"]["reason"] == "VersionRejected"
    mlflow.move(1)
    assert history(laptop.until(Phase.HEALTHY)) == ["1 Promoted"]


@pytest.mark.parametrize(
    ("own", "latest", "reason"),
    [
        ({}, ("test/churn", "Undone"), "VersionRejected"),
        ({}, ("test/churn", "Superseded"), "Following"),
        ({2: "RolledBack"}, ("test/churn", "Promoted"), "VersionRejected"),
        ({9: "RolledBack", 10: "Promoted"}, ("test/churn", "RolledBack"), "Following"),
        ({2: "RolledBack", 3: "Reverted"}, ("default/churn", "Reverted"), "VersionRejected"),
        ({1: "Promoted", 2: "RolledBack"}, ("default/churn", "Promoted"), "Following"),
    ],
)
def test_the_deployments_own_last_verdict_takes_precedence(laptop, mlflow, own, latest, reason):
    tags = {f"verdict.default.churn-{number}": f"{end}: why" for number, end in own.items()}
    tags["rollout.deployment"], tags["rollout.outcome"] = latest
    for key, value in tags.items():
        mlflow.client.set_model_version_tag("churn", "1", f"sluice.{key}", value)
    is_rejected = conditions(apply(laptop).run(1))["Stalled"]["reason"] == "VersionRejected"
    assert is_rejected == (reason == "VersionRejected")


def test_tags_are_read_again_although_the_list_shows_no_move(registry, mlflow):
    poller, alias = AliasPoller(registry), RegisteredModel(name="churn", alias="challenger")
    for name in (alias.alias, *(f"a{n}" for n in range(MAX_SINGLE_LOOKUPS))):
        look_up(poller, name)
    first = Subscription(alias=alias, digest="", known=None, needs_tags=True)
    poller.subscribe(("ml", "new"), replace(first))
    for value in ("one", "two"):
        mlflow.client.set_model_version_tag("churn", "1", "note", value)
        poller.poll(lambda _: None)
        assert poller.subscribe(("ml", "new"), first).tags["note"] == value


def test_retraining_gives_a_new_deployment_its_first_model(laptop, mlflow):
    apply(laptop, "models:/churn@next", retraining={"project": "sluice.yaml"}).run(1)
    api, launcher = laptop.home.objects, ScriptedLauncher()
    create_run(api, laptop.home.rollouts.find(NAME), TrainingRunSpec(deployment=NAME), ())

    def reconcile():
        body = laptop.home.rollouts.find(NAME)
        runs = [run.body for run in list_runs(api, body)]
        Retrainer(api, launcher).reconcile(body, runs, None, datetime.now(UTC))
        return list_runs(api, body)[0]

    assert reconcile().outcome == "Running", reconcile().status.message
    launcher.reports = dict.fromkeys(launcher.tasks, Report(state="Succeeded", model=uri("2")))
    mlflow.move(2, "next")
    laptop.until(Phase.HEALTHY)
    assert reconcile().outcome == "Promoted"
