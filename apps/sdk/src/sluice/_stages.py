"""Signed packages, bills of materials, and promotion between stages."""

from typing import TYPE_CHECKING, Any, Final

from sluice._base import ClientBase, PathLike, make_absolute, to_path
from sluice._boundary import public, translate_errors
from sluice._models import ModelReference, Models
from sluice._options import map_flags

if TYPE_CHECKING:
    from sluice.services.packages.keys import SigningKey
    from sluice.services.packages.signing import PackageSignature
    from sluice.services.stages.promotion import Promotion
    from sluice.services.stages.statements import StageStatement

_ARGUMENTS: Final = map_flags("key", "signature", "digest", "file", "name", "stage", "min_soak")


@public
def create_key(file: PathLike, *, name: str = "", stage: str = "") -> "SigningKey":
    """Create a key pair in `file` and `file.pub`, and return its entry for a GovernancePolicy.

    Args:
        file: A new file for the private key.
        name: The name of the key in the policy.
        stage: The stage whose statements the key signs. By default, it signs packages.
    """
    from sluice.services.packages import keys

    with translate_errors(_ARGUMENTS):
        return keys.create_key(make_absolute(file), name, stage)


@public
def show_key(file: PathLike, *, name: str = "", stage: str = "") -> "SigningKey":
    """Return the policy entry of a private or public key. See `create_key` for the arguments."""
    from sluice.services.packages import keys

    with translate_errors(_ARGUMENTS):
        return keys.show_key(make_absolute(file), name, stage)


class Stages(Models):
    """The methods of `Client` for signatures and stages."""

    @public
    def sign_package(
        self,
        model: ModelReference,
        *,
        key: PathLike | None = None,
        signature: PathLike | None = None,
    ) -> "PackageSignature":
        """Sign a version or a package folder, and store the signature beside it.

        Args:
            model: A version, its URI, or a package folder.
            key: The private key. Defaults to `SLUICE_SIGNING_KEY`.
            signature: A signature from `model_signing sign key` to store instead.
        """
        from sluice.services.installation.registry_access import open_registry
        from sluice.services.packages.signing import sign_model

        with translate_errors(_ARGUMENTS):
            found, files = self._locate_model(model), (to_path(key), to_path(signature))
            with open_registry(found.place, found.workspace) as registry:
                return sign_model(found.model, registry, *files)

    @public
    def bill_of_materials(self, model: ModelReference) -> dict[str, Any]:
        """Return the CycloneDX document of a version or a package folder."""
        from sluice.services.packages.bom import describe_model

        found = self._locate_model(model)
        return describe_model(found.model, found.place, found.workspace)

    @public
    def attest(self, model: ModelReference) -> list[str]:
        """Submit a package's evaluation and signatures as ModelAttestations, and return names."""
        from sluice.services.approvals.attestations import attest_model

        found = self._locate_model(model)
        return attest_model(self._target, found.workspace, found.model, found.digest, found.place)

    @public
    def export_stage(
        self, name: str, to: PathLike | None = None, *, digest: str = ""
    ) -> "StageStatement":
        """Return the signed result of a deployment's rollout.

        Args:
            name: The name of the deployment.
            to: A file for the signed statement.
            digest: The digest of the model. Defaults to that of the stable model.

        Raises:
            NotFoundError: The operator has not signed a statement about the model.
        """
        from sluice.services.stages.statements import export_statement

        return export_statement(self._target, name, digest, to_path(to))

    @public
    def verify_stage(
        self,
        file: PathLike,
        *,
        key: PathLike | None = None,
        stage: str = "",
        min_soak: str = "",
        digest: str = "",
    ) -> "StageStatement":
        """Verify a statement without contacting the stage that signed it.

        Args:
            file: A statement from `export_stage`.
            key: The public key of the stage. By default, this installation's policy applies.
            stage: The required stage. Defaults to that of the policy, or `staging`.
            min_soak: The required soak time, such as `24h`.
            digest: The required digest of the model.

        Raises:
            SluiceError: The statement is refused. Its code identifies the cause.
        """
        from sluice.services.stages.statements import verify_file

        with translate_errors(_ARGUMENTS):
            wanted = {"stage": stage, "min_soak": min_soak, "digest": digest}
            return verify_file(self._target, make_absolute(file), key=to_path(key), **wanted)

    @public
    def promote_stage(
        self,
        name: str,
        to: ClientBase | None = None,
        *,
        to_file: PathLike | None = None,
        file: PathLike | None = None,
        digest: str = "",
    ) -> "Promotion":
        """Submit a deployment's stable model to the next stage, pinned to its digest.

        Args:
            name: The name of the deployment in both stages.
            to: A client for the next stage.
            to_file: Write YAML for GitOps to this file instead of applying it.
            file: The next stage's ModelDeployment. Defaults to the existing one.
            digest: Fail unless the stable model has this digest.

        Raises:
            SluiceError: The statement is refused. Its code identifies the cause.
        """
        from sluice.services.stages.promotion import PromotionRequest, Site, promote_model

        request = PromotionRequest(
            name=name,
            source=Site(target=self._target, workspace=self._workspace),
            destination=Site(target=to._target, workspace=to._workspace) if to else None,  # noqa: SLF001 - the same class
            to_file=to_path(to_file),
            manifest=to_path(file),
            digest=digest,
        )
        with translate_errors(_ARGUMENTS):
            return promote_model(request)
