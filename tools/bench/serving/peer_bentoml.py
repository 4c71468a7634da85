# mypy: disable-error-code="import-not-found, untyped-decorator"
"""The same function in BentoML, with one worker and no access log. It has its own environment."""

from typing import Any

import bentoml
from peer_uvicorn import predict

SERVICE = bentoml.service(workers=1, logging={"access": {"enabled": False}})


def answer(name: str, rows: list[Any]) -> dict[str, Any]:
    """Return the prediction as plain lists."""
    return {key: one.tolist() for key, one in predict(name, rows).items()}


@SERVICE
class Usual:
    """Plain methods, which BentoML runs in a thread."""

    @bentoml.api
    def boosted(self, instances: list[Any]) -> dict[str, Any]:
        """Serve `POST /boosted`."""
        return answer("boosted", instances)

    @bentoml.api
    def forest(self, instances: list[Any]) -> dict[str, Any]:
        """Serve `POST /forest`."""
        return answer("forest", instances)


@SERVICE
class Tuned:
    """Methods that block the event loop instead, which saves the switch to a thread."""

    @bentoml.api
    async def boosted(self, instances: list[Any]) -> dict[str, Any]:
        """Serve `POST /boosted`."""
        return answer("boosted", instances)

    @bentoml.api
    async def forest(self, instances: list[Any]) -> dict[str, Any]:
        """Serve `POST /forest`."""
        return answer("forest", instances)
