"""The MLServer runtime class, which serves a verified package over the V2 protocol.

MLServer reloads this module when it resolves the class. Metrics and patches must be created only
once, so they are in separate modules.
"""

import asyncio
from collections.abc import AsyncIterator
from http import HTTPStatus
from pathlib import Path

from mlserver import MLModel, ModelSettings
from mlserver.errors import MLServerError
from mlserver.types import (
    InferenceRequest,
    InferenceResponse,
    MetadataModelResponse,
    MetadataTensor,
    Parameters,
)
from mlserver.utils import get_model_uri

from sluice_serving.adapter.messages import to_request
from sluice_serving.adapter.patches import LOADED, patch_mlserver
from sluice_serving.errors import HttpError, SettingsError
from sluice_serving.served_model import ServedModel
from sluice_serving.settings import check_mlserver_settings

patch_mlserver()


class SluiceModel(MLModel):  # type: ignore[misc]  # MLServer ships no types
    """Adapts a `ServedModel` to MLServer."""

    takes_plain_tensors = True
    """See `adapter.infer_route`."""

    def __init__(self, settings: ModelSettings) -> None:
        extra = settings.parameters and settings.parameters.extra
        self.served = ServedModel(settings.name, extra or {})
        super().__init__(settings)

    @property
    def ready(self) -> bool:
        """Whether the model serves requests. It can become ready long after `load`."""
        return self.served.ready

    @ready.setter
    def ready(self, value: bool) -> None:
        self.served.ready = value

    async def load(self) -> bool:
        """Verify the package, then load its model.

        Raises:
            MLServerError: The package is refused. With the setting `refusal: stay`, the model
                remains unready instead.
        """
        try:
            try:
                check_mlserver_settings(self._settings.max_batch_size)
                await self.served.load(await self._find_folder())
            except (SettingsError, MLServerError, OSError) as error:
                self.served.refuse(error)
        except HttpError as error:
            raise MLServerError(str(error), error.status) from error.__cause__
        LOADED.add(self.served)
        self.inputs = [MetadataTensor(**one) for one in self.served.inputs]
        self.outputs = [MetadataTensor(**one) for one in self.served.outputs]
        return self.ready

    async def predict(self, payload: InferenceRequest) -> InferenceResponse:
        """Handle one inference request.

        Raises:
            MLServerError: 422 with every problem of the request, or 5xx if the model fails.
        """
        try:
            response = await self.served.predict(to_request(payload))
        except HttpError as error:
            raise MLServerError(str(error), error.status) from error.__cause__
        payload.id = response.id  # MLServer copies it to the response
        return InferenceResponse.model_validate(response.to_v2(self.name))

    async def predict_stream(
        self, payloads: AsyncIterator[InferenceRequest]
    ) -> AsyncIterator[InferenceResponse]:
        """Reject the request, because streaming is not supported.

        Raises:
            MLServerError: Always, with status 422 and the method to use instead.
        """
        message = "streaming is not supported; use ModelInfer instead"
        raise MLServerError(message, HTTPStatus.UNPROCESSABLE_ENTITY)
        yield  # type: ignore[unreachable]  # makes this the generator that MLServer expects

    async def unload(self) -> bool:
        """Stop the model's threads and flush recorded predictions to the spool."""
        LOADED.discard(self.served)
        await self.served.unload()
        return True

    async def metadata(self) -> MetadataModelResponse:
        """Return the inputs, outputs and engine details, or why the package was refused."""
        metadata = await super().metadata()
        metadata.parameters = Parameters(**self.served.describe())
        return metadata

    async def _find_folder(self) -> Path:
        """Return the package's folder. MLServer would cut a plain path at `#` or `?`."""
        parameters = self._settings.parameters
        uri = (parameters.uri if parameters else None) or ""
        if uri.startswith("/") and await asyncio.to_thread(Path(uri).is_dir):
            return Path(uri)
        return Path(await get_model_uri(self._settings))
