"""`sluice init --ci`, the report, and the comment that has it."""

import json
import subprocess
from contextlib import nullcontext

import pytest
import yaml
from markdown_it import MarkdownIt
from sluice.services.ci import check
from sluice.services.ci.report import CheckReport, format_report, write_report
from sluice.services.ci.workflow import parse_requirement
from support.ci.comment_api import AUTHORS, TOKEN, comment_api
from support.ci.jobs import run_gitlab_job
from support.cli.command_line import sluice
from support.cli.printed import assert_code

GITHUB, GITLAB = ".github/workflows/sluice-churn.yml", ".gitlab/sluice-churn.yml"
TOKENS = {"GITHUB_TOKEN": TOKEN, "SLUICE_GITLAB_TOKEN": TOKEN}
MARKUP = "a | `` ` @team #1 [b](//b.example) <img src=c> **d** -->\n\n/merge\n# e"


def test_a_new_project_gets_a_workflow_and_a_second_run_changes_nothing(tmp_path):
    created = sluice(tmp_path, "init", "churn", "--ci", "github").stdout
    assert "created sluice.yaml" in created
    assert f"created {GITHUB}" in created
    assert f"{GITHUB} is up to date" in sluice(tmp_path, "init", "--ci", "github").stdout


def test_scripts_contain_no_expressions_and_only_the_job_without_code_can_write(tmp_path):
    sluice(tmp_path, "init", "churn", "--ci", "github")
    workflow = yaml.safe_load((tmp_path / GITHUB).read_text())
    jobs = workflow["jobs"]
    assert not any("${{" in step.get("run", "") for job in jobs.values() for step in job["steps"])
    assert workflow["permissions"] == {}
    assert {name: job["permissions"] for name, job in jobs.items()} == {
        "check": {"contents": "read"},
        "comment": {"pull-requests": "write"},
        "deploy": {"contents": "read"},
    }
    assert "checkout" not in json.dumps(jobs["comment"])
    assert "STAGING" not in json.dumps(jobs["check"])


def test_an_edited_workflow_is_kept_and_no_project_is_created(tmp_path):
    (tmp_path / GITHUB).parent.mkdir(parents=True)
    (tmp_path / GITHUB).write_text("edited")
    assert_code(sluice(tmp_path, "init", "churn", "--ci", "github").stderr, "FileExists", GITHUB)
    assert (tmp_path / GITHUB).read_text() == "edited"
    assert not (tmp_path / "sluice.yaml").exists()


def test_an_existing_gitlab_pipeline_is_kept_and_the_include_is_explained(tmp_path):
    (tmp_path / ".gitlab-ci.yml").write_text("own: {script: [make]}")
    printed = sluice(tmp_path, "init", "churn", "--ci", "gitlab").stdout
    assert f"add `- local: {GITLAB}`" in printed
    assert (tmp_path / ".gitlab-ci.yml").read_text() == "own: {script: [make]}"


def test_a_missing_or_other_name_and_a_path_with_an_expression_are_rejected(tmp_path):
    assert "specify a name" in sluice(tmp_path, "init", "--ci", "github").stderr
    unsafe = sluice(tmp_path, "init", "churn", "--ci", "github", "-f", "${{ github.head_ref }}.yml")
    assert_code(unsafe.stderr, "UnsafeProjectPath")
    assert not list(tmp_path.iterdir())
    sluice(tmp_path, "init", "churn")
    assert_code(sluice(tmp_path, "init", "fraud", "--ci", "github").stderr, "FileExists", "churn")


@pytest.mark.parametrize(
    ("url", "requirement"),
    [
        ("https://user:secret@git.example/s.git", "sluice @ git+https://git.example/s.git@4f2a"),
        ("ssh://git@git.example/s.git", "sluice @ git+ssh://git@git.example/s.git@4f2a"),
        ("file:///checkout", ""),
    ],
)
def test_ci_installs_the_commit_that_is_installed_here(url, requirement):
    origin = {"url": url, "vcs_info": {"vcs": "git", "commit_id": "4f2a"}}
    assert parse_requirement(json.dumps(origin)) == requirement


@pytest.mark.parametrize("passed", [True, False])
def test_text_from_a_project_is_rendered_only_as_code(passed):
    def list_markup(text):
        texts = dict.fromkeys(("error", "digest", "champion", "comparison"), text)
        report = CheckReport(passed=passed, metrics={text: 1}, warnings=(text,), **texts)
        blocks = MarkdownIt().enable("table").parse(format_report(report, "churn", text))
        tokens = (one for block in blocks for one in block.children or (block,))
        return [(one.type, "" if one.type == "code_inline" else one.content) for one in tokens]

    assert list_markup(MARKUP) == list_markup("plain")


def test_a_huge_report_fits_into_a_comment():
    text = "`" * 100_000
    metrics = {f"{number}{text}": 1e300 for number in range(40)}
    report = CheckReport(passed=True, metrics=metrics, warnings=(text,) * 40, digest=text)
    assert len(format_report(report)) < 65_536


def test_an_invalid_project_fails_the_check_and_leaves_a_report(tmp_path, monkeypatch):
    monkeypatch.setattr(check, "fork_module_runner", nullcontext)
    (tmp_path / "sluice.yaml").write_text("name: churn\ntagret: {}")
    assert sluice(tmp_path, "ci", "check").returncode == 1
    assert "did you mean 'target'" in (tmp_path / "build/report/report.md").read_text()


@pytest.mark.parametrize("site", AUTHORS)
def test_each_model_has_one_comment_and_those_of_users_are_never_changed(tmp_path, site):
    with comment_api(site) as api:
        copied = [("contributor", "<!-- sluice-report: churn -->")] * 120
        api.comments += copied
        variables = api.variables | TOKENS
        for name in ("churn", "fraud"):
            assert "created" in sluice(tmp_path, "ci", "comment", name, **variables).stdout
        write_report(CheckReport(passed=True), tmp_path / "build" / "report")
        done = sluice(tmp_path, "ci", "comment", "churn", "-o", "json", **variables)
    assert json.loads(done.stdout) == {"id": 121, "created": False}
    *others, (_, churn), (_, fraud) = api.comments
    assert others == copied
    assert "`churn` passed" in churn
    assert "produced no report" in fraud


def test_a_comment_that_cannot_be_posted_names_the_remedy(tmp_path):
    def post(**changes):
        return sluice(tmp_path, "ci", "comment", "churn", **api.variables | TOKENS | changes).stderr

    with comment_api("github") as api:
        api.is_read_only = True
        assert_code(post(), "CommentFailed", "403", "pull-requests: write")
        assert_code(post(GITHUB_TOKEN=""), "MissingVariable", "GITHUB_TOKEN")
        assert_code(post(GITHUB_REF="refs/heads/main"), "MissingVariable", "pull request")
        assert "secret" not in post(GITHUB_TOKEN="secret\nvalue")


@pytest.mark.parametrize(
    ("start", "token", "expected"),
    [
        ("https://", "t0", "https://x-access-token:t0@"),
        ("ssh://git@", "t0", "https://x-access-token:t0@"),
        ("ssh://git@", "", "ssh://git@"),
    ],
)
def test_every_job_installs_from_a_private_repository(tmp_path, start, token, expected):
    for provider in ("github", "gitlab"):
        sluice(tmp_path, "init", "churn", "--ci", provider)
    github, gitlab = (yaml.safe_load((tmp_path / one).read_text()) for one in (GITHUB, GITLAB))
    steps = [step for job in github["jobs"].values() for step in job["steps"]]
    scripts = [one["run"] for one in steps if "SLUICE_INSTALL_TOKEN" in one.get("env", ())]
    scripts = ['pip() { echo "$2"; }', *scripts, *gitlab[".sluice-churn"]["before_script"]]
    url = "sluice @ git+{}git.example/s@4f2a"
    variables = {"SLUICE_REQUIREMENT": url.format(start), "SLUICE_INSTALL_TOKEN": token}
    printed = subprocess.check_output(["bash", "-ec", "\n".join(scripts)], env=variables, text=True)
    assert printed.splitlines() == [url.format(expected)] * 4


def test_the_gitlab_comment_job_passes_without_a_token(tmp_path):
    sluice(tmp_path, "init", "churn", "--ci", "gitlab")
    assert not run_gitlab_job(tmp_path / GITLAB, "sluice-churn-comment", SLUICE_REQUIREMENT="s")
