"""The workflows of `sluice init --ci`: their syntax, and their commands against a cluster."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from jsonschema.validators import validator_for
from sluice.services.ci import check, workflow
from sluice_components.register.signatures import read_signatures
from sluice_components.registry import set_champion, version_by_number
from sluice_core.signing.keys import PrivateKey
from sluice_kube.resources import MODEL_DEPLOYMENT, name_of
from sluice_ledger.audit.folder import EventFolder
from support.ci.comment_api import TOKEN, comment_api
from support.ci.jobs import run_github_job, run_gitlab_job
from support.ci.linters import find_actionlint, read_gitlab_schema
from support.cli.command_line import sluice
from support.cli.forwarded_installation import (
    NAMESPACE,
    ForwardedInstallation,
    build_objects,
    serve_wsgi,
)
from support.data.training_projects import write_tumour_project
from support.kube.forwarding_api import forwarding_api
from support.models.mlflow_app import mlflow_in_process

pytestmark = pytest.mark.integration

NAME, COMMIT = "tumours", "4f2a91c3" * 5
AUTHOR = "author@example.com"
CHAMPION = {"metric": "roc_auc", "margin": 0.01, "reject": "worse"}


def write_project(root, **changes):
    return write_tumour_project(root / "model's folder", champion=CHAMPION, **changes)


@pytest.fixture
def repository(tmp_path, monkeypatch):
    """A project in a subfolder, with both workflows."""
    monkeypatch.setattr(workflow, "find_requirement", lambda: "sluice @ git+https://git.example/s")
    root = tmp_path / "repository"
    subprocess.run(["git", "init", "-q", root], check=True)
    identity = ("-c", "user.name=Author", "-c", f"user.email={AUTHOR}")
    subprocess.run(
        ["git", *identity, "commit", "-qm", "Start", "--allow-empty"], cwd=root, check=True
    )
    folder = write_project(root).parent
    for provider in ("github", "gitlab"):
        assert not sluice(folder, "init", "--ci", provider).stderr
    return SimpleNamespace(
        root=root,
        github=root / ".github" / "workflows" / f"sluice-{NAME}.yml",
        gitlab=root / ".gitlab" / f"sluice-{NAME}.yml",
    )


@pytest.fixture
def staging(tmp_path, monkeypatch):
    """An API server with MLflow behind a Service, and neither a ledger nor an object store."""
    monkeypatch.setenv("_MLFLOW_SERVER_ARTIFACT_ROOT", str(tmp_path / "artifacts"))
    with ExitStack() as running:
        api = running.enter_context(forwarding_api(tmp_path))
        mlflow = running.enter_context(mlflow_in_process(tmp_path))
        url = running.enter_context(serve_wsgi(mlflow))
        cluster = ForwardedInstallation(api=api, folder=tmp_path)
        cluster.install(o for o in build_objects() if name_of(o) == "sluice-mlflow")
        cluster.connect("sluice-mlflow", url)
        file = api.write_kubeconfig()
        login = json.loads(file.read_text())
        login["contexts"][0]["context"]["namespace"] = NAMESPACE
        file.write_text(json.dumps(login))
        yield SimpleNamespace(objects=api.objects, mlflow=mlflow, url=url, kubeconfig=file)


def test_actionlint_and_shellcheck_accept_the_github_workflow(repository):
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"  # has shellcheck
    sluice(repository.root, "init", "other", "--ci", "github-server")
    server = repository.github.with_name("sluice-other.yml")
    assert server.read_text().count("-artifact@v3") == 2
    command = [find_actionlint(), repository.github, server]
    done = subprocess.run(command, env={"PATH": path}, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_the_gitlab_files_match_the_published_schema(repository):
    schema = read_gitlab_schema()
    for file in (repository.gitlab, repository.root / ".gitlab-ci.yml"):
        validator_for(schema)(schema).validate(yaml.safe_load(file.read_text()))


def test_the_jobs_take_a_first_model_to_staging_and_stop_a_worse_one(
    repository, staging, runner, tmp_path, monkeypatch
):
    monkeypatch.setattr(check, "fork_module_runner", lambda: nullcontext(runner))
    summary, kubeconfig = tmp_path / "summary.md", staging.kubeconfig.read_text()
    defined = {"RUNNER_TEMP": str(tmp_path), "GITHUB_STEP_SUMMARY": str(summary)}

    def run_github(job, **secrets):
        context = {f"secrets.{name}": value for name, value in secrets.items()}
        context |= {"github.token": TOKEN, "github.event.pull_request.head.sha": COMMIT}
        return run_github_job(repository.github, job, context, **defined, **github.variables)

    def run_gitlab(job, **variables):
        variables |= gitlab.variables | {"CI_COMMIT_SHA": COMMIT}
        return run_gitlab_job(repository.gitlab, f"sluice-{NAME}-{job}", **variables)

    with comment_api("github") as github, comment_api("gitlab") as gitlab:
        assert not run_github("check")  # a fork
        assert "no access to a model registry" in summary.read_text()

        assert not run_github("check", REGISTRY_KUBECONFIG=kubeconfig) + run_github("comment")
        assert f"`{NAME}` passed at `{COMMIT[:12]}`" in github.comments[0][1]
        assert "no champion yet" in github.comments[0][1]
        assert not staging.mlflow.client.search_registered_models()
        assert len(staging.mlflow.client.search_experiments()) == 1  # MLflow's default

        assert "STAGING_KUBECONFIG" in run_github("deploy")
        key = PrivateKey.generate().to_pem()
        assert not run_github("deploy", STAGING_KUBECONFIG=kubeconfig, SLUICE_SIGNING_KEY=key)
        first = version_by_number(staging.mlflow.client, NAME, "1")
        model = staging.objects.get(MODEL_DEPLOYMENT, NAMESPACE, NAME)["spec"]["model"]
        assert (model["uri"], model["digest"]) == (f"models:/{NAME}/1", first.digest)
        assert len(read_signatures(first.source, staging.url)) == 1
        events = EventFolder(repository.root / "build" / "sluice" / "audit").list_events()
        assert {one.actor for one in events} == {AUTHOR}

        set_champion(staging.url, NAME, "1")
        (repository.root / "build").rename(tmp_path / "first runner")
        guess = {"class": "sklearn.dummy.DummyClassifier"}
        write_project(repository.root, estimator=guess, acceptance=[])
        assert "worse than the champion" in run_github("check", MLFLOW_TRACKING_URI=staging.url)
        assert not run_github("comment")
        ((_, text),) = github.comments
        assert "did not pass" in text
        assert "worse than the champion" in text

        other = {"class": "sklearn.linear_model.LogisticRegression", "parameters": {"C": 0.5}}
        write_project(repository.root, estimator=other)
        assert not run_gitlab("deploy", STAGING_KUBECONFIG=str(staging.kubeconfig))
        model = staging.objects.get(MODEL_DEPLOYMENT, NAMESPACE, NAME)["spec"]["model"]
        assert model["uri"] == f"models:/{NAME}/2"
        assert not run_gitlab("check", REGISTRY_KUBECONFIG=str(staging.kubeconfig))
        assert not run_gitlab("comment", SLUICE_GITLAB_TOKEN=TOKEN)
        assert f"Compared with the champion `models:/{NAME}/1`: `roc_auc" in gitlab.comments[0][1]
