"""Loading, importing, listing and exporting models."""

import os
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import astuple, fields
from datetime import UTC, date
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Final

from sluice._base import ClientBase, PathLike, make_absolute, to_path
from sluice._boundary import public, translate_errors
from sluice._display import build_frame
from sluice._model_results import EdgeBundle, Model, ModelImport, PackageCheck, PackageRepair
from sluice._options import map_flags, to_location, to_names, warn_all
from sluice._rollout import show_progress
from sluice.errors import InvalidInputError
from sluice.services import defaults
from sluice.services.installation.model_version import ModelVersion
from sluice.services.messages.notices import inform
from sluice.services.tables.source_options import format_source

if TYPE_CHECKING:
    import pandas as pd
    from sluice_components.registry import RegisteredVersion

    from sluice.services.predict.settings import ModelSettings

ModelReference = ModelVersion | PathLike

_ARGUMENTS: Final = {"--from": "model"} | map_flags(
    *("data", "target", "features", "classes", "regression", "personal", "fill", "registry", "to"),
    *("alias", "workspace", "objective", "code", "python", "expected", "allow_unverified"),
    *("training_data", "trained_until", "keep_missing", "register_in"),
    answer="output",
    source="source_options",
    register="name",
)
"""The Python argument for each flag of `sluice package`."""
_IMPORTING: Final = threading.Lock()
"""An import changes the process's warning filters, which overlapping imports would not restore."""


class Models(ClientBase):
    """The methods of `Client` for loading, importing, listing and exporting models."""

    @public
    def load_model(
        self, model: ModelReference, *, registry: str = "", base: PathLike = ""
    ) -> Model:
        """Verify a model's package, and load it into this process.

        Loading a model runs its code, so load only models that you trust.

        Args:
            model: A version such as `run.model`, a URI such as `models:/churn@champion`, a package
                folder, or the name of a deployment for its stable model.
            registry: The URI of an MLflow registry to use instead of the client's.
            base: The project folder, if the model has joins or feature views. Defaults to the
                working directory.

        Raises:
            NotFoundError: The model does not exist.
            InvalidInputError: The package is damaged, or cannot be loaded here.
        """
        from sluice.services.packages.loading import LoadedModel

        with translate_errors(_ARGUMENTS):
            folder = to_location(base or Path(), "base")
            loaded = LoadedModel(self._locate_model(model, registry), folder)
            warn_all(loaded.warnings, _ARGUMENTS)
            package = loaded.package
            return Model(
                uri=loaded.uri,
                digest=package.digest,
                target=package.contract.target,
                classes=package.contract.classes,
                metrics=package.metrics.get("metrics", {}),
                card=package.card,
                lineage=package.lineage,
                _loaded=loaded,
            )

    @public
    def import_model(
        self,
        model: Any,
        data: Any,
        *,
        name: str = "",
        target: str = "",
        code: PathLike | Sequence[PathLike] = (),
        python: PathLike | None = None,
        expected: Sequence[str] = (),
        allow_unverified: bool = False,
        training_data: Any = None,
        trained_until: str | date | None = None,
        time: str = "",
        group: str = "",
        objective: str = "",
        costs: Mapping[str, float] | None = None,
        quantile: float | None = None,
        capacity: float | None = None,
        weight: str | None = None,
        features: Sequence[str] = (),
        classes: Sequence[object] = (),
        regression: bool = False,
        output: str = "",
        personal: Sequence[str] = (),
        fill: Mapping[str, object] | None = None,
        keep_missing: Sequence[str] = (),
        source_options: Mapping[str, Any] | None = None,
        to: PathLike | None = None,
        alias: str = defaults.ALIAS,
        registry: str = "",
        register_in: str = "",
        progress: bool = False,
    ) -> ModelImport:
        """Package a model that was trained outside Sluice, and register it if it has a `name`.

        The package must predict the same as the model on every row of the sample. Loading a model
        runs its code, so import only models that you trust.

        Args:
            model: A fitted estimator, an MLflow model's URI or folder, or an XGBoost, LightGBM,
                CatBoost, ONNX, pickle or joblib file.
            data: A sample of rows like those in production, as an in-memory table, a path or a URL.
                Monitoring uses it as the reference, so it must not contain training rows.
            name: The name under which the package is registered.
            target: The label column, if the sample has one. The model is then compared with the
                champion, and a loss causes a warning.
            code: Your modules, packages and the files that they read, if Sluice does not find them.
            python: The interpreter or virtual environment that saved the model. The package is
                verified against it, and runs in it if it predicts differently in Sluice's.
            expected: The sample's columns with the model's original predictions or probabilities.
            allow_unverified: Whether to import a model that may predict differently than where it
                was saved, without `python` or `expected`. The package records this waiver.
            training_data: All rows that the model has learned from, in any form that `data` can
                have. The package stores their hashes, and backtests leave them out.
            trained_until: The last day or time of the training rows, by default in UTC. Backtests
                use only later rows.
            time: The column with each row's time.
            group: The column that is equal for dependent rows, such as a customer or store.
            objective: `detect`, `classify`, `score` or `amount`. By default, it is inferred.
            costs: The costs of errors, such as `{"false_positive": 1, "false_negative": 20}`.
            quantile: The quantile that the model forecasts. Defaults to the estimator's.
            capacity: The share of top-scoring rows that you act on, such as 0.01.
            weight: The column by which comparisons weight each row. It requires `objective`.
            features: The inputs in order, if the model does not name them.
            classes: The class names, in the model's order.
            regression: Whether the model predicts numbers instead of classes.
            output: The output to serve, if the model has several.
            personal: The columns with personal data, which reports hide.
            fill: The value that replaced missing values before training, by column.
            keep_missing: The columns whose missing values were not filled.
            source_options: Format options for a sample file, such as `{"sheet": "2026"}`.
            to: The folder for the package. Defaults to one in the workspace.
            alias: The alias to move to the new version.
            registry: The URI of the MLflow registry that has `model`.
            register_in: The URI of an MLflow registry to register in instead of the client's.
            progress: Whether to print each step to standard error.

        Raises:
            InvalidInputError: The model cannot be loaded, the sample does not fit it, or it was
                saved with other library versions and is not verified.
        """
        from sluice_components.model_inputs import class_text

        from sluice.services.audit_trail.times import parse_range
        from sluice.services.packages.importing import ImportSettings, import_package

        if register_in and not self._target.traits.reads_local_files:
            raise InvalidInputError(
                "`register_in` does not apply to a cluster",
                hint="omit it, or use a local client",
                code="ConflictingArguments",
            )
        shown: dict[str, str] = {}
        target, features = str(target), to_names(features)
        with (
            translate_errors(_ARGUMENTS, shown),
            show_progress(is_shown=progress),
            ExitStack() as files,
        ):
            named = {target, *features, *to_names(getattr(model, "feature_names_in_", ()))}
            named |= {time, group, *to_names(expected)}
            if not isinstance(training_data, str | os.PathLike | None):
                training_data = files.enter_context(_write_sample(training_data, named))
                shown[str(training_data)] = "`training_data`"
            if not isinstance(data, str | os.PathLike):
                data = files.enter_context(_write_sample(data, named))
                shown[str(data)] = "`data`"
            if is_object := not isinstance(model, str | os.PathLike):
                model = files.enter_context(_write_estimator(model))
                shown[str(model)] = model.stem
            labels = (classes,) if isinstance(classes, str) else classes
            settings = ImportSettings(
                place=self._target,
                model=to_location(model, "model"),
                source=format_source(to_location(data, "data"), source_options),
                target=target,
                code=tuple(map(str, [code] if isinstance(code, str | os.PathLike) else code)),
                python=to_path(python),
                expected=to_names(expected),
                allow_unverified=allow_unverified,
                is_saved_here=is_object,
                training_source=None
                if training_data is None
                else format_source(to_location(training_data, "training_data"), source_options),
                trained_until=parse_range(None, trained_until, UTC)[1],
                time=time,
                group=group,
                objective=objective,
                costs=costs,
                quantile=quantile,
                capacity=capacity,
                weight=weight,
                features=features,
                classes=tuple(map(class_text, labels)),
                regression=regression,
                answer=output,
                personal=to_names(personal),
                fills={str(column): str(value) for column, value in (fill or {}).items()},
                keep_missing=to_names(keep_missing),
                registry=registry,
                to=to_path(to),
                name=name,
                alias=alias,
                register_in=register_in,
                workspace=self._workspace,
            )
            with _IMPORTING:
                done = import_package(settings, inform)
        warn_all(done.warnings, _ARGUMENTS)
        return ModelImport(
            folder=done.package.folder,
            digest=done.package.digest,
            metrics=done.package.metrics.get("metrics", {}),
            inputs=tuple(column.name for column in done.package.contract.input.columns),
            unused=tuple(done.made.unused),
            verification=done.made.verification.status,
            champion=done.champion.describe() if done.champion else "",
            _version=self._build_version(done.version, is_own=not register_in)
            if done.version
            else None,
        )

    @public
    def model_versions(self, name: str = "") -> "pd.DataFrame":
        """Return the registered versions of one or all models, indexed by URI.

        The columns are `name`, `version`, `aliases`, `created` and `digest`.

        Raises:
            NotFoundError: No model has this name.
        """
        from sluice.services.installation.registry_access import open_registry
        from sluice.services.packages.versions import ListedVersion, list_versions

        opened = open_registry(self._target, self._workspace, None, store=False)
        with translate_errors(_ARGUMENTS), opened as registry:
            rows = [astuple(one) for one in list_versions(registry, name)]
        return build_frame([one.name for one in fields(ListedVersion)], rows).set_index("uri")

    @public
    def model_version(self, uri: str) -> ModelVersion:
        """Return the version that `models:/NAME/NUMBER` or `models:/NAME@ALIAS` refers to now.

        Raises:
            NotFoundError: There is no such version.
        """
        from sluice.services.installation.registry_access import open_registry

        opened = open_registry(self._target, self._workspace, None, store=False)
        with translate_errors(_ARGUMENTS), opened as registry:
            return self._build_version(registry.find_version(str(uri)))

    @public
    def export_model(
        self, model: ModelReference, to: PathLike | None = None, *, registry: str = ""
    ) -> EdgeBundle:
        """Export a model as an edge bundle, for a device that has no model server.

        Args:
            model: A version, a URI, a package folder, or a deployment for its stable model.
            to: A new folder with an importable name. Defaults to `NAME_edge`.
            registry: The URI of an MLflow registry to use instead of the client's.

        Raises:
            InvalidInputError: The package has no compiled model, or the folder cannot be used.
        """
        from sluice.services.packages.export import export_package
        from sluice.services.packages.loading import open_package

        with (
            translate_errors(_ARGUMENTS),
            open_package(self._locate_model(model, registry)) as found,
        ):
            uri, package = found
            bundle = export_package(package, uri, to_path(to))
        return EdgeBundle(
            folder=bundle.folder.absolute(),
            model=uri,
            digest=bundle.digest,
            total_bytes=bundle.total_bytes,
        )

    @public
    def verify_package(self, model: ModelReference, *, key: PathLike | None = None) -> PackageCheck:
        """Compare each file of a version or a package folder with its digest.

        Args:
            model: A version, its URI, or a package folder.
            key: A public key that must have signed the package.
        """
        from sluice.services.packages.integrity import verify_package

        with translate_errors(_ARGUMENTS):
            located = self._locate_model(model)
            found, _ = verify_package(located.model, located.place, located.workspace, to_path(key))
        return PackageCheck(digest=found.digest, difference=found.difference)

    @public
    def repair_package(
        self, model: ModelVersion | str, *, copies: Sequence[PathLike] = (), registry: str = ""
    ) -> PackageRepair:
        """Restore the damaged package of a registered version from intact copies of its files.

        Args:
            model: A version, or its URI.
            copies: Folders with copies of the package, in addition to the workspace.
            registry: The URI of an MLflow registry to use instead of the client's.
        """
        from sluice.services.packages.integrity import repair_package

        given = [copies] if isinstance(copies, str | os.PathLike) else copies
        folders = [*map(make_absolute, given)]
        if missing := [folder for folder in folders if not folder.is_dir()]:
            raise InvalidInputError(
                f"{missing[0]}: not a folder", hint="correct `copies`", code="InvalidValue"
            )
        with translate_errors(_ARGUMENTS | {"--from": "copies"}):
            located = self._locate_model(model)
            done = repair_package(
                located.model, located.place, located.workspace, registry, folders
            )
        return PackageRepair(
            digest=done.digest, was_damaged=done.was_damaged, moved_to=done.kept or None
        )

    def _locate_model(self, model: ModelReference, registry: str = "") -> "ModelSettings":
        """Return where to find a model. A version is read from the registry that it came from."""
        from sluice.services.installation.registry import tracking_uri
        from sluice.services.installation.target import Target
        from sluice.services.predict.settings import ModelSettings

        if not isinstance(model, ModelVersion):
            return ModelSettings(
                place=self._target,
                model=to_location(model, "model"),
                workspace=self._workspace,
                registry=registry,
            )
        return ModelSettings(
            place=model.cluster or Target(home=self._target.home),
            model=model.uri,
            workspace=model.workspace or self._workspace,
            registry=registry or (tracking_uri(model.workspace) if model.workspace else ""),
            digest=model.digest,
        )

    def _build_version(self, found: "RegisteredVersion", *, is_own: bool = True) -> ModelVersion:
        from sluice.services.installation.choice import choose_installation

        version = ModelVersion(name=found.name, version=int(found.version), digest=found.digest)
        workspace = self._workspace if is_own else None
        return choose_installation(self._target).locate_version(version, workspace)


def load_model(
    model: ModelReference,
    *,
    workspace: PathLike | None = None,
    registry: str = "",
    base: PathLike = "",
) -> Model:
    """Load a model into this process. This is `Client(workspace=...).load_model(...)`."""
    return Models(workspace=workspace).load_model(model, registry=registry, base=base)


def import_model(
    model: Any, data: Any, *, workspace: PathLike | None = None, **options: Any
) -> ModelImport:
    """Import a model into a local workspace. The options are those of `Client.import_model`."""
    return Models(workspace=workspace).import_model(model, data, **options)


@contextmanager
def _write_sample(table: Any, named: set[str]) -> Iterator[Path]:
    """Yield a file with a table, from which pandas loads the columns as the model received them."""
    import pandas as pd

    from sluice.services.tables.frame_file import write_temporarily
    from sluice.services.tables.frames import to_frame

    frame = to_frame(table)
    if isinstance(table, pd.DataFrame):
        columns = {str(name): column for name, column in table.items()}
        # A model without input names would take the index for an input.
        frame = frame[[name for name in frame.columns if name in columns or name in named]]
        frame = frame.assign(**{n: c.array for n, c in columns.items() if c.dtype == "category"})
    with write_temporarily(frame) as file:
        yield file


@contextmanager
def _write_estimator(estimator: object) -> Iterator[Path]:
    """Yield a pickle of an estimator, including any code that a notebook has defined for it."""
    import cloudpickle  # type: ignore[import-untyped]

    kind = type(estimator).__name__
    if isinstance(estimator, type) or not callable(getattr(estimator, "predict", None)):
        raise InvalidInputError(
            f"`model` is of type {kind}",
            hint="pass an estimator that has `predict`, a path or a URI",
            code="InvalidType",
        )
    try:
        content = cloudpickle.dumps(estimator)
    except Exception as error:  # noqa: BLE001 - an object's own code may raise anything
        raise InvalidInputError(
            f"{kind} cannot be pickled: {error}",
            hint="remove that attribute, or pass a saved model",
            code="ModelNotPicklable",
        ) from None
    with TemporaryDirectory(prefix="sluice-model-") as folder:
        file = Path(folder, f"{kind}.pkl")
        file.write_bytes(content)
        yield file
