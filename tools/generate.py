"""Write every generated file listed in TARGETS. `--check` only lists the stale ones."""

import argparse
import os
import sys
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from types import MappingProxyType

from sluice_core.api.crd import RESOURCES

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT))  # last, so that `operator/` does not shadow the stdlib module
os.environ.pop("SLUICE_COMPONENTS_IMAGE", None)  # committed files use the default image

from tools.chart import target  # noqa: E402 - after the two lines above
from tools.page import (  # noqa: E402
    command,
    constraints,
    deployment,
    error_code,
    manifest,
    permission,
    pipeline,
    project,
    rule,
    setting,
)

TARGETS: Mapping[str, Callable[[], str]] = MappingProxyType(
    {
        "constraints.txt": constraints.export,
        "docs/reference/sluice-yaml.schema.json": project.schema,
        "docs/reference/sluice-yaml.md": project.page,
        "docs/reference/modeldeployment.schema.json": deployment.schema,
        "docs/reference/modeldeployment.md": deployment.page,
        "docs/reference/governancepolicy.schema.json": deployment.policy_schema,
        "docs/reference/governance-fields.md": deployment.governance_page,
        "docs/reference/rules.md": rule.page,
        "docs/reference/error-codes.md": error_code.page,
        "docs/reference/cli.md": command.page,
        "docs/reference/operator-settings.md": setting.page,
        "docs/reference/status.md": deployment.records_page,
        "manifests/policy/rolloutactions.yaml": manifest.policy,
        "manifests/policy/roles.yaml": manifest.roles,
        "manifests/rbac/role.yaml": permission.roles,
        "manifests/rbac/pipeline-runner.yaml": pipeline.runner,
        "pipelines/compiled/flights.yaml": pipeline.flights,
        "pipelines/compiled/flights-objects.yaml": pipeline.flights_objects,
    }
    | {f"manifests/crd/{r.plural}.yaml": partial(manifest.definition, r) for r in RESOURCES}
    | dict(target.TARGETS)
)


def main() -> int:
    """Write the files, or compare them with `--check`, which returns 1 if any is stale."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, list stale files")
    parser.add_argument("--root", type=Path, default=ROOT, help="write the files under this folder")
    given = parser.parse_args()
    texts = {given.root / target: make() for target, make in TARGETS.items()}
    stale = [path for path, text in texts.items() if content_of(path) != text]
    for path in stale:
        print(f"{'stale' if given.check else 'written'}: {path.relative_to(given.root)}")
    if given.check:
        advice = "; run `make generate`" if stale else ""
        print(f"{len(stale)} of {len(texts)} generated files are stale{advice}")
        return 1 if stale else 0
    for path in stale:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(texts[path], encoding="utf-8")
    return 0


def content_of(path: Path) -> str | None:
    """Return a file's content, or None if it does not exist."""
    return path.read_text(encoding="utf-8") if path.exists() else None


if __name__ == "__main__":
    sys.exit(main())
