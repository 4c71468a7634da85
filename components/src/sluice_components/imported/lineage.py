"""Where an imported model comes from, and which libraries it needs."""

from importlib.metadata import distributions, version
from pathlib import Path
from typing import Any, Final

from sluice_package.digest import content_paths, digest_of_files, sha256_of_file
from sluice_package.imported.description import Format
from sluice_package.imported.model import ImportedModel
from sluice_package.libraries import normalize_name

from sluice_components.environment import digest_json, environment, find_packages, source_digest
from sluice_components.imported.features import list_steps
from sluice_components.imported.sample import SampleTable
from sluice_components.imported.verification import Verification
from sluice_components.imported.versions import read_requirements
from sluice_components.own_code.bundle import Bundle
from sluice_components.table.format import TableFormat

_LOADERS: Final = {Format.PICKLE: "joblib", Format.SKOPS: "skops", Format.PYFUNC: "mlflow-skinny"}


def build_lineage(
    name: str,
    files: Path,
    model: ImportedModel,
    sample: SampleTable,
    verification: Verification,
    bundle: Bundle,
) -> dict[str, Any]:
    """Return the lineage, with those keys of a trained model's lineage that apply."""
    kind = type(list_steps(model.native)[-1])
    digests = {path: sha256_of_file(files / path) for path in content_paths(files)}
    return {
        "import": {
            "source": name,
            "digest": digest_of_files(digests),
            "class": f"{kind.__module__.partition('.')[0]}.{kind.__name__}",
            "verification": verification.status,
            **({"waiver": str(verification.reason)} if verification.is_suspect else {}),
            "table": sample.format.model_dump(mode="json", include=set(TableFormat.model_fields)),
        },
        "data": {"raw": sample.digest, "source_rows": sample.rows},
        "code": {"digest": source_digest(), "commit": ""},
        "parameters": {"digest": digest_json(model.description.model_dump(mode="json"))},
        "environment": _describe_environment(files, model, bundle),
    }


def _describe_environment(files: Path, model: ImportedModel, bundle: Bundle) -> dict[str, Any]:
    if model.source.worker is None:
        return environment() | {"requirements": _pin_requirements(files, model, bundle)}
    own = model.source.worker.describe(bundle.modules, bundle.libraries - bundle.modules)
    return {**own, "digest": digest_json(own)}


def _is_installed(name: str) -> bool:
    return any(distributions(name=name))


def _pin_requirements(files: Path, model: ImportedModel, bundle: Bundle) -> list[str]:
    """Return the requirements, pinned to the versions used to compare the predictions."""
    modules = {type(step).__module__.partition(".")[0] for step in list_steps(model.native)}
    modules = (modules | bundle.libraries) - bundle.modules
    names = {*find_packages(modules - {"mlflow"}), "numpy", "pandas"}
    if logged := set(filter(_is_installed, read_requirements(files))):
        packaged = set(map(normalize_name, find_packages(bundle.modules)))
        names |= {name for name in logged if normalize_name(name) not in packaged}
    if loader := _LOADERS.get(model.description.storage.format):
        names.add(loader)
    return [f"{name}=={version(name)}" for name in sorted(names)]
