"""The output and the exit status of `sluice doctor`."""

import json
import subprocess
import sys
from functools import partial
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console
from sluice.services.doctor.diagnosis import has_failures, to_dict
from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice_cli.doctor import print_results
from support.kube.canned_api import site_of

SLUICE = Path(sys.executable).with_name("sluice")
say = partial(CheckResult, Group.RELEASE)
STEP = "kubectl describe pod sluice-ledger-7c9f8d6b5-x2x4p --namespace sluice --context production"


def printed(*findings: CheckResult) -> str:
    text = StringIO()
    print_results(findings, Console(file=text, width=60))
    return text.getvalue()


def test_a_command_is_never_wrapped_across_lines():
    assert f"\n  {STEP}\n" in printed(say("pod x", CheckStatus.FAILURE, "ill", STEP))


def test_a_command_for_several_objects_is_printed_once():
    text = printed(
        say("pod x", CheckStatus.FAILURE, "ill", STEP),
        say("pod y", CheckStatus.WARNING, "weak", STEP),
    )
    assert text.count(STEP) == 1
    assert "failure pod x, warning pod y:" in text


def test_external_messages_are_not_parsed_as_markup():
    assert "[bold]" in printed(say("pod x", CheckStatus.FAILURE, "[bold] is unknown", STEP))


def test_a_multiline_message_becomes_one_line():
    assert say("pod x", CheckStatus.OK, "one\n  two").message == "one two"


def test_only_a_failure_fails_the_report():
    others = [
        say("a", CheckStatus.OK, ""),
        say("b", CheckStatus.WARNING, "", STEP),
        say("c", CheckStatus.NOT_ASKED, ""),
    ]
    assert not has_failures(others)
    assert has_failures([*others, say("d", CheckStatus.FAILURE, "", STEP)])


def test_json_output_includes_every_finding():
    found = to_dict([say("a", CheckStatus.OK, "well"), say("b", CheckStatus.FAILURE, "ill", STEP)])
    assert found["counts"] == {"ok": 1, "failure": 1}
    assert [one["next"] for one in found["findings"]] == [None, STEP]


def doctor(*words: str) -> "subprocess.CompletedProcess[str]":
    command = [str(SLUICE), "doctor", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def kubeconfig(folder: Path, host: str) -> str:
    path = folder / "config"
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "c", "cluster": {"server": host}}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    }
    path.write_text(json.dumps(document))
    return str(path)


@pytest.mark.slow
@pytest.mark.parametrize("words", [("--only", "everything"), ("--frob",), ("here",)])
def test_a_usage_error_has_its_own_exit_status(words):
    assert doctor(*words).returncode == 2


@pytest.mark.slow
def test_a_missing_kubeconfig_is_a_failure_with_a_remedy(tmp_path):
    done = doctor("--kubeconfig", str(tmp_path / "none"), "-o", "json")
    (found,) = json.loads(done.stdout)["findings"]
    assert (done.returncode, found["verdict"]) == (1, "failure")
    assert found["next"].startswith("kubectl config get-contexts")


@pytest.mark.slow
def test_suggested_commands_target_the_checked_cluster(tmp_path):
    with site_of({"/version": {"gitVersion": "v1.20.0"}}) as site:
        config = kubeconfig(tmp_path, site.reader.host)
        options = ("--kubeconfig", config, "--context", "x", "--only", "cluster")
        done = doctor(*options, "-o", "json")
    first = json.loads(done.stdout)["findings"][0]
    assert (done.returncode, first["verdict"]) == (1, str(CheckStatus.FAILURE))
    assert first["next"] == f"kubectl version --kubeconfig {config} --context x"


@pytest.mark.slow
def test_without_a_failure_the_exit_status_is_zero(tmp_path):
    with site_of({"/version": {"gitVersion": "v1.34.0"}}) as site:
        config = kubeconfig(tmp_path, site.reader.host)
        done = doctor("--kubeconfig", config, "--only", "versions")
    assert done.returncode == 0, done.stdout
    assert "not installed" in done.stdout
