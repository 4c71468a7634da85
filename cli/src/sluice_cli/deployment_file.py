"""`sluice rollout init`: a ModelDeployment to start from, for a model that was trained."""

import shlex
from pathlib import Path
from typing import Final

from sluice_components.errors import ProjectError
from sluice_components.registry import newest_version
from sluice_operator.errors import ModelNotFoundError

from sluice_cli.model_registry import open_workspace
from sluice_cli.output import console
from sluice_cli.project import require_name

_TEXT: Final = """\
# How {name} is served, and how a new version earns its traffic.
# On this machine: sluice apply -f {file}    In a cluster: kubectl apply -f {file}
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {{name: {name}}}
spec:
  # Name the next version here and apply the file again: that starts its rollout.
  # With models:/{name}@challenger a rollout starts whenever that alias moves.
  model: {{uri: {uri}}}
  # The first version answers all requests at once. A later one gets 1, 5, 25 and 50 % of them,
  # and is taken back if it fails or delays more of them than the version in charge. Other types
  # are Shadow, BlueGreen, ABTest and Immediate; `sluice rollout plan -f {file}` shows the steps.
  strategy: {{type: Canary}}
"""


def write_deployment(name: str, file: Path | None, workspace: Path) -> None:
    """Write a ModelDeployment for the newest version of a model.

    Args:
        name: As registered, which is the name of the project.
        file: What to write; by default the name with `.yaml`.
        workspace: Where it was trained.

    Raises:
        ModelNotFoundError: No such model was registered there.
        ProjectError: The name cannot be one, or the file exists.
    """
    require_name(name)
    version = newest_version(open_workspace(workspace), name)
    if version is None:
        raise ModelNotFoundError(
            f"{workspace}: no model {name} is registered there; run `sluice train`, or pass the"
            " right --workspace"
        )
    uri = f"models:/{name}/{version.version}"
    file = file or Path(f"{name}.yaml")
    shown = shlex.quote(str(file))
    try:
        with file.open("x", encoding="utf-8") as target:
            target.write(_TEXT.format(name=name, uri=uri, file=shown))
    except FileExistsError:
        raise ProjectError(
            f"{file}: exists; name {uri} in it, or give another file with --file"
        ) from None
    said = f"{file}: written; run `sluice up`, then `sluice apply -f {shown}`"
    console.print(said, markup=False, soft_wrap=True)
