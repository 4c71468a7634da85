"""Packages a model that was trained outside Sluice, and registers it."""

import shlex
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pydantic import ValidationError
from sluice_base.text import Option, Text
from sluice_components.errors import ComponentError, ModelServerError
from sluice_components.evaluate.champion import skip_comparison
from sluice_components.evaluation_report import Comparison, format_value
from sluice_components.imported.champion import compare_on_sample, list_warnings
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.sample import format_names
from sluice_components.imported.stage import Imported, import_model
from sluice_components.project.config import Registration
from sluice_components.register.audit import build_registration_event
from sluice_components.register.stage import RegistryLocation, register
from sluice_components.registry import CHAMPION, RegisteredVersion, version_by_alias
from sluice_components.registry_address import find_default_uri
from sluice_components.serving_test.runtime import find_serving_python
from sluice_components.workspace import make_workspace
from sluice_core.errors import ModelNotFoundError
from sluice_package.bytecode import BYTECODE_HINT, IMAGE_PYTHON, find_bytecode
from sluice_package.digest import MANIFEST
from sluice_package.environment.store import needs_environment
from sluice_package.errors import PackageError
from sluice_package.imported.description import SOURCE
from sluice_package.objective import (
    read_objective,
)
from sluice_package.package import ModelPackage
from sluice_package.trial import Trial, try_package

from sluice.services.audit_log.events import find_actor, submit_event
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.previous_version import find_previous_classes
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target, format_hint
from sluice.services.messages.usage import UsageError, check_usage
from sluice.services.policy.deployment_file import advise_on_file
from sluice.services.project import parse_source, require_name
from sluice.services.training.objective import parse_objective

NAMED_TWICE = Text("name each column only once in {--fill} and {--keep-missing}")


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportSettings:
    """The model, its sample and its destination. `sluice package --help` describes each field."""

    place: Target
    model: str
    source: Mapping[str, str]
    """The `path` of the sample and its format options."""
    target: str
    features: tuple[str, ...]
    classes: tuple[str, ...]
    regression: bool
    answer: str
    personal: tuple[str, ...]
    fills: Mapping[str, str]
    keep_missing: tuple[str, ...]
    registry: str
    to: Path | None
    name: str
    alias: str
    register_in: str
    workspace: Path
    objective: str = ""
    costs: Mapping[str, Any] | None = None
    quantile: float | None = None
    capacity: float | None = None
    weight: str | None = None
    training_source: Mapping[str, str] | None = None
    trained_until: datetime | None = None
    time: str = ""
    group: str = ""
    code: tuple[str, ...] = ()
    python: Path | None = None
    expected: tuple[str, ...] = ()
    allow_unverified: bool = False
    is_saved_here: bool = False

    def __post_init__(self) -> None:
        lists = {
            "--features": self.features,
            "--classes": self.classes,
            "--personal": self.personal,
            "--keep-missing": self.keep_missing,
            "--expected": self.expected,
        }
        check_usage(
            {
                Text("{} contains a duplicate or empty name", Option(option)): "" in names
                or len(set(names)) < len(names)
                for option, names in lists.items()
            }
        )
        check_usage(
            {
                Text("use either {--classes} or {--regression}, not both"): self.classes
                and self.regression,
                Text("{--classes} requires at least two names"): len(self.classes) == 1,
                Text("{--expected} must name predictions, not the target or an input"): (
                    {self.target, *self.features} & set(self.expected)
                ),
                Text("{--python} requires the file that this interpreter saved, not an object"): (
                    self.python and self.is_saved_here
                ),
                NAMED_TWICE: self.fills.keys() & set(self.keep_missing),
                Text("{--alias} and {--register-in} require {--register NAME}"): not self.name
                and (self.register_in or self.alias != Registration().alias),
                Text("a cluster requires {--register NAME}, or a model in its registry"): (
                    not self.place.traits.reads_local_files
                    and not (self.name or self.model.startswith(("models:", "runs:")))
                ),
            }
        )
        if self.name:
            require_name(self.name)
        try:
            Registration(alias=self.alias)
        except ValidationError as error:
            cause = error.errors()[0]["msg"].removeprefix("Value error, ")
            raise UsageError(Text("{--alias}: {}", cause), code="InvalidOptions") from None

    def build_request(self, registry: str) -> ImportRequest:
        """Return the import request for these settings."""
        return ImportRequest(
            model=self.model,
            data=parse_source(self.source, Path()),
            tracking_uri=registry,
            target=self.target,
            features=self.features,
            classes=self.classes,
            is_regression=self.regression,
            answer=self.answer,
            personal=self.personal,
            fills=self.fills,
            keep_missing=self.keep_missing,
            objective=parse_objective(
                self.objective,
                self.costs,
                quantile=self.quantile,
                capacity=self.capacity,
                weight=self.weight,
            ),
            training_data=parse_source(self.training_source, Path())
            if self.training_source
            else None,
            trained_until=self.trained_until,
            time=self.time,
            group=self.group,
            code=self.code,
            python=self.python,
            expected=self.expected,
            allow_unverified=self.allow_unverified,
            is_saved_here=self.is_saved_here,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOutcome:
    """An imported package, and its version if it was registered."""

    settings: ImportSettings
    made: Imported
    package: ModelPackage
    version: RegisteredVersion | None
    warnings: list[str]
    champion: Comparison | None = None
    """None if the sample has no labels, or the model has no champion."""

    def to_dict(self) -> dict[str, Any]:
        """Return the result as plain values."""
        compared = {"champion": self.champion.model_dump(mode="json")} if self.champion else {}
        return (
            _to_dict(self.made, self.package, self.version) | compared | {"warnings": self.warnings}
        )

    def describe(self) -> list[str]:
        """Return the result as lines of text, of which the last is the next step."""
        next_step = _format_next_step(self.package, self.version, self.settings)
        found = self.champion  # any other result is already among the warnings
        compared = [f"champion: {found.describe()}"] if found and found.passed else []
        return [*_describe(self.made, self.package, self.settings), *compared, next_step]


def import_package(options: ImportSettings, on_step: Callable[[str], None]) -> ImportOutcome:
    """Create the package, test it, and register it if the settings have a name."""
    previous = (
        find_previous_classes(options.place, options.workspace, options.name, options.register_in)
        if options.name and not options.classes
        else ()
    )
    with _open_source(options) as registry:
        request = replace(options.build_request(registry), previous_classes=previous)
        made, package = _import(options, request, on_step)
    on_step("testing with the model server's libraries")
    warnings = [*made.warnings, *_check_server(made, package)]
    is_local = options.place.traits.reads_local_files and not options.register_in
    if needs_environment(package) and not is_local:
        warnings.append(
            "the model needs its own environment, which the default serving image lacks; before"
            " you deploy it, run `sluice environment image MODEL`"
        )
    on_step("registering")
    version = _register(package, options) if options.name else None
    champion = _compare(made, package, options) if options.name and options.target else None
    warnings += list_warnings(champion) if champion else []
    return ImportOutcome(
        settings=options,
        made=made,
        package=package,
        version=version,
        warnings=warnings,
        champion=champion,
    )


def _compare(made: Imported, package: ModelPackage, options: ImportSettings) -> Comparison | None:
    """Compare the package with the champion of its registry, unless it is the champion itself."""
    try:
        with open_registry(
            options.place, options.workspace, options.register_in or None
        ) as registry:
            current = version_by_alias(registry.connect(), options.name, CHAMPION)
            if current is None or current.digest == package.digest:
                return None
            with registry.open_package(f"models:/{options.name}/{current.version}") as champion:
                return compare_on_sample(made, package, champion)
    except (ComponentError, ModelNotFoundError, PackageError) as error:
        return skip_comparison(f"the champion's package is unusable: {error}")


@contextmanager
def _open_source(options: ImportSettings) -> Iterator[str]:
    """Yield the registry to load the model from. A problem with the cluster is reported first."""
    installation = choose_installation(options.place)
    own = installation.locate_registry(options.workspace)
    if not (uri := options.registry or find_default_uri() or own):
        with open_registry(options.place, options.workspace) as registry:
            yield registry.uri
        return
    if options.name and not own:
        with installation.open_destination(options.workspace, options.register_in):
            pass  # the cluster's credentials must not be set while another registry is read
    yield uri


def _import(
    options: ImportSettings, request: ImportRequest, on_step: Callable[[str], None]
) -> tuple[Imported, ModelPackage]:
    with TemporaryDirectory(prefix=".importing-", dir=_prepare_folder(options)) as scratch:
        made = import_model(request, Path(scratch) / "package", on_step)
        return made, _keep(made.package, options)


def _prepare_folder(options: ImportSettings) -> Path:
    """Validate, create and return the parent folder of the package."""
    to = options.to
    parent = to.absolute().parent if to else options.workspace / "packages"
    if parent.resolve().is_relative_to(Path(options.model).resolve()):
        raise ModelImportError(
            f"{parent}: the output folder is inside the model",
            hint=Text("choose another one with {--to}"),
            code="OutputInsideModel",
        )
    if to and to.exists() and any(to.iterdir()) and not (to / MANIFEST).exists():
        raise ModelImportError(
            f"{to}: the folder is not empty",
            hint=Text("choose a new one with {--to}"),
            code="FolderNotEmpty",
        )
    if to is None:
        make_workspace(options.workspace)
    parent.mkdir(parents=True, exist_ok=True)
    return parent


def _keep(package: ModelPackage, options: ImportSettings) -> ModelPackage:
    to = options.to or options.workspace / "packages" / package.digest.removeprefix("sha256:")[:12]
    if options.to is None and to.exists():  # the folder is named by the digest, but may be damaged
        to.rename(package.folder.with_name("replaced"))
    if not (to / MANIFEST).exists():
        package.folder.rename(to)
    kept = ModelPackage.open(to)
    if kept.digest != package.digest:
        raise ModelImportError(
            f"{to}: the folder contains a different package",
            hint=Text("remove it, or choose another folder with {--to}"),
            code="FolderNotEmpty",
        )
    return kept


def _check_server(made: Imported, package: ModelPackage) -> Iterator[str]:
    """Yield warnings if the model server cannot serve the package."""
    if made.compilation.is_compiled:
        return
    if needs_environment(package):  # the import has run it there, but in the working directory
        with suppress(ModelServerError):
            yield from _warn_of_file(
                try_package(find_serving_python(), package.folder, made.example)
            )
        return
    if not sys.version.startswith(f"{IMAGE_PYTHON}.") and (path := find_bytecode(package.folder)):
        yield (
            f"{path} contains bytecode, so a cluster's serving image, which has Python"
            f" {IMAGE_PYTHON}, will refuse it; {BYTECODE_HINT}"
        )
    needs = f"`{shlex.join(package.lineage['environment']['requirements'])}`"
    try:
        python = find_serving_python()
    except ModelServerError:
        yield (
            "the package was not tested, because no model server is installed here; it requires"
            f" {needs}"
        )
        return
    trial = try_package(python, package.folder, made.example)
    if warnings := _warn_of_file(trial):
        yield from warnings
    elif trial.problem:
        yield (
            f"the model server ({python}) cannot serve this package: {trial.problem}. The model ran"
            f" with {needs}; install these there and in a cluster's serving image"
        )


def _warn_of_file(trial: Trial) -> list[str]:
    """Return a warning if a trial, which runs in an empty folder, has failed to find a file."""
    warning = Text(
        "the model reads a file from the working directory, which servers may not have ({});"
        " read it relative to `__file__`, and pass it with {--code}",
        trial.problem.partition("; ")[0],
    )
    return [warning] if trial.cause == FileNotFoundError.__name__ else []


def _register(package: ModelPackage, options: ImportSettings) -> RegisteredVersion:
    actor, installation = find_actor(options.place), choose_installation(options.place)
    with installation.open_destination(options.workspace, options.register_in) as (uri, artifacts):
        place = RegistryLocation(
            tracking_uri=uri,
            name=options.name,
            alias=options.alias,
            artifacts=artifacts,
            trainer=actor,
        )
        version = register(package.folder, place)
    if not options.place.traits.reads_local_files:  # local mode reads the workspace's events
        submit_event(options.place, build_registration_event(package, version, actor))
    return version


def _to_dict(
    made: Imported, package: ModelPackage, version: RegisteredVersion | None
) -> dict[str, Any]:
    return {
        "model": version and f"models:/{version.name}/{version.version}",
        "digest": package.digest,
        "package": str(package.folder.absolute()),
        "source": package.lineage["import"]["source"],
        "inputs": [column.model_dump(mode="json") for column in package.contract.input.columns],
        "classes": package.contract.classes,
        "unused": made.unused,
        "rows": package.profile.rows,
        "metrics": package.metrics.get("metrics", {}),
        "verification": made.verification.status,
        "own_environment": needs_environment(package),
        "engine": made.compilation.engine,
        "compilation": made.compilation.describe(),
    }


def _describe(made: Imported, package: ModelPackage, options: ImportSettings) -> Iterator[str]:
    origin, contract = package.lineage["import"], package.contract
    yield f"{package.folder}: {package.digest}"
    yield f"from: {origin['source']} ({origin['class']})"
    yield f"inputs: {format_names([f'{one.name} ({one.type})' for one in contract.input.columns])}"
    if made.unused:
        yield f"not used: {format_names(made.unused)}"
    if folder := made.model.description.storage.code:
        prefix = f"{SOURCE}{folder}/"
        files = [
            one.removeprefix(prefix) for one in package.manifest.files if one.startswith(prefix)
        ]
        yield f"code copied into the package: {format_names(files)}"
    answers = format_names(contract.classes) or "numbers"
    yield (
        f"predictions: {answers}; identical to the loaded model's on all {package.profile.rows:,}"
        " rows"
    )
    yield Text(
        "origin: {}",
        made.verification.status if made.verification.is_suspect else made.verification.describe(),
    )
    if needs_environment(package):
        yield (
            "environment: its own, because it fails or predicts differently in Sluice's; run"
            " `sluice environment create MODEL` before you change the original one or use another"
            " machine, and `sluice environment image MODEL` for a cluster"
        )
    yield f"objective: {read_objective(package).describe()}"
    if metrics := package.metrics.get("metrics"):
        figures = ", ".join(f"{name} {format_value(value)}" for name, value in metrics.items())
        yield f"on the sample: {figures}"
        yield "monitoring expects this quality, so the sample must not contain training rows"
    else:
        yield Text(
            "quality: unknown; pass {--target COLUMN} so that monitoring can detect a decline"
        )
    if not (options.training_source or options.trained_until):
        yield Text(
            "training rows: unknown; pass {--training-data TABLE} or {--trained-until DATE} so that"
            " a backtest can prove safety"
        )


def _format_next_step(
    package: ModelPackage, version: RegisteredVersion | None, options: ImportSettings
) -> str:
    if version is None:
        predict = shlex.join(["sluice", "predict", str(package.folder), "TABLE", "-o", "out.csv"])
        return Text(
            "to serve it, run this again with `--register NAME`; to try it, run `{}`", predict
        )
    name, file = version.name, Path(f"{version.name}.yaml")
    is_usual = options.workspace == DEFAULT_WORKSPACE or not options.place.traits.reads_local_files
    where = [] if is_usual else ["-w", str(options.workspace)]
    advice: str = Text(
        "to serve it, run {}", format_hint(options.place, "rollout", "init", name, *where)
    )
    if options.register_in:
        advice = (
            "to serve it, specify it in a ModelDeployment in the cluster that uses this registry"
        )
    elif file.exists():
        advice = advise_on_file(
            file, name, version.version, options.alias, version.digest, target=options.place
        )
    return Text("registered as models:/{}/{}; {}", name, version.version, advice)
