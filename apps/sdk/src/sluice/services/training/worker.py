"""Runs a whole training pipeline in the Pod of a Job, and reports to the CLI through its log.

Every report is one line with the complete state, so the CLI needs only the end of the log.
"""

import json
import os
import sys
from dataclasses import asdict
from pathlib import Path
from tempfile import gettempdir
from typing import TYPE_CHECKING, Any, Final, TextIO

from sluice_pipelines.module_runner import ModuleRunner, fork_module_runner

if TYPE_CHECKING:
    from sluice_pipelines.progress import Step

MARK: Final = "sluice-report "
"""The prefix of a report, a JSON object with `steps` and, at the end, a result or an error."""
_DELETED_WITH_POD: Final = ("report", "quarantine", "artifacts", "log")


class _Reporter:
    def __init__(self, to: TextIO) -> None:
        self._to = to
        self._steps: tuple[Step, ...] = ()

    def show(self, steps: "tuple[Step, ...]") -> None:
        self._steps = steps
        self.send()

    def send(self, **outcome: Any) -> None:
        report = {"steps": [asdict(step) for step in self._steps]} | outcome
        self._to.write(f"{MARK}{json.dumps(report)}\n")
        self._to.flush()


def main(request: Path) -> int:
    """Execute the request in a file, and return the exit code."""
    # The fork needs a process that has not loaded numpy, so the other imports come later.
    with fork_module_runner() as runner, os.fdopen(os.dup(1), "w") as log:
        from sluice_pipelines.errors import PipelineFailedError  # noqa: PLC0415

        from sluice.services.messages.errors import KNOWN_ERRORS  # noqa: PLC0415

        reporter = _Reporter(log)
        try:
            outcome = _train(json.loads(request.read_bytes()), runner, reporter)
        except PipelineFailedError as error:
            log.write(Path(error.log).read_text(encoding="utf-8", errors="replace") + "\n")
            outcome = {
                "error": f"{error.step}: {error.reason}",
                "code": error.code,
                "cause_code": error.cause_code,
                "cause": error.to_dict(),
            }
        except KNOWN_ERRORS as error:
            outcome = {"error": str(error), "code": getattr(error, "code", "")}
        reporter.send(**outcome)
    return int("error" in outcome)


def _train(request: dict[str, Any], runner: ModuleRunner, reporter: _Reporter) -> dict[str, Any]:
    from sluice_components.deploy.stage import deploy_plain  # noqa: PLC0415
    from sluice_components.errors import ProjectError  # noqa: PLC0415
    from sluice_components.project.config import Project  # noqa: PLC0415
    from sluice_components.registry_address import TRACKING_URI, find_default_uri  # noqa: PLC0415
    from sluice_pipelines.runner import run_local  # noqa: PLC0415
    from sluice_pipelines.settings import parse_settings  # noqa: PLC0415

    from sluice.services.training.summary import summarize  # noqa: PLC0415

    project = Project.model_validate(request["project"])
    registry = {"tracking_uri": find_default_uri()}
    settings = parse_settings(registry | request["settings"], "cluster.yaml")
    if not settings.tracking_uri:  # the runner would use a registry that is deleted with the Pod
        raise ProjectError(
            f"no model registry is configured; set tracking_uri in cluster.yaml, or {TRACKING_URI}"
            f" in the ConfigMap {settings.config_map}",
            code="RegistryNotConfigured",
        )
    workspace = Path(gettempdir()) / "workspace"
    result = run_local(
        project,
        base=workspace,
        workspace=workspace,
        on_progress=reporter.show,
        runner=runner,
        settings=settings,
        commit=request["commit"],
        trainer=request.get("trainer", ""),
    )
    whole = summarize(result, project, has_files=False)
    summary = {key: value for key, value in whole.data.items() if key not in _DELETED_WITH_POD}
    lines = [whole.text]
    if settings.deploy:
        version = {"name": result.model_name, "version": result.version, "digest": result.digest}
        wait_seconds = settings.deploy.wait.total_seconds()
        version["newest"] = result.newest
        summary["deployed"] = deployed = deploy_plain(request["manifest"], version, wait_seconds)
        if deployed["phase"] != "Superseded":
            lines.append(f"applied the ModelDeployment {deployed['name']}")
        lines += filter(None, [deployed["note"]])
    return {"result": summary, "text": "\n".join([*lines, "The report is in the MLflow run."])}


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
