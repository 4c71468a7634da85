"""Every command that reads user-supplied YAML rejects input that would crash it."""

import pytest
from sluice.services.demo.scenario import DemoScenario
from sluice.services.history.source import _read_runs
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from sluice_core.api.load import load_documents
from sluice_core.errors import SpecError
from sluice_core.yaml_loader import YamlLimitError
from sluice_kube.errors import LoginError
from sluice_kube.login import login
from sluice_pipelines.settings import ClusterSettings, Deployment, load_settings, read_manifest

TEXTS = {
    "RecursiveYamlAlias": "metadata: &m {labels: *m}\n",
    "YamlTooDeep": f"steps: {'[' * 3000}\n",
    "TooManyYamlValues": "a0: &a0 {x: 1}\n"
    + "".join(f"a{n}: &a{n} [{f'*a{n - 1}, ' * 30}]\n" for n in range(1, 9)),
}


def manifest_of(path):
    return read_manifest(ClusterSettings(deploy=Deployment(manifest=path.name)), path.parent)


@pytest.mark.parametrize("code", TEXTS)
@pytest.mark.parametrize(
    "reader",
    [load_project, load_settings, manifest_of, load_documents, DemoScenario.load, _read_runs],
)
def test_a_file_with_excessive_alias_expansion_is_rejected_with_its_line(
    reader, code, tmp_path
) -> None:
    file = tmp_path / "given.yaml"
    file.write_text(TEXTS[code])
    if reader is _read_runs and code == "TooManyYamlValues":
        file.write_text(TEXTS[code] + "z: [*a8, *a8, *a8]\n")
    with pytest.raises((ProjectError, SpecError), match=r"given\.yaml: .*line \d+") as error:
        reader(file)
    cause = error.value
    while not isinstance(cause, YamlLimitError):
        cause = cause.__cause__ or cause.__context__
    assert cause.code == code
    assert "\n" not in str(error.value)


def test_a_kubeconfig_with_a_repeated_key_is_rejected_with_its_lines(tmp_path) -> None:
    file = tmp_path / "config"
    file.write_text("current-context: staging\nusers: []\ncurrent-context: production\n")
    with pytest.raises(LoginError, match=r"(?s)'current-context' .* line 1.*line 3"):
        login(file)
