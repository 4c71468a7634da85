"""Serializes the loads of each model, and skips those that would change nothing.

Seldon's agent requests a load whenever a request fails with 400, 404 or gRPC UNAVAILABLE, and then
retries the request. After a server restart, every request fails until the model is ready, and
MLServer would load the model once for each of them.

Source: lazyModelLoadTransport and retryForLazyReload in scheduler/pkg/agent of Seldon Core 2.6.0.
"""

import asyncio
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary, WeakValueDictionary

from mlserver.errors import ModelNotFound
from mlserver.handlers import ModelRepositoryHandlers

Files: TypeAlias = frozenset[tuple[Path, int, int, int]]
"""The path, inode, size and change time of each file."""


def skip_repeated_loads() -> None:
    """Patch MLServer. Call this before the first load. Each `uri` must be a model directory."""
    original = ModelRepositoryHandlers.load
    turns = WeakValueDictionary[str, asyncio.Lock]()
    sources = WeakKeyDictionary[Any, Files]()

    async def load(self: Any, name: str) -> bool:
        async with turns.setdefault(name, asyncio.Lock()):
            found = await self._repository.find(name)
            files = _list_files(Path(settings.parameters.uri) for settings in found)
            served = await _list_models(self._model_registry, name)
            if served and all(model.ready and sources.get(model) == files for model in served):
                return True
            await original(self, name)
            sources.update(dict.fromkeys(await _list_models(self._model_registry, name), files))
            return True

    ModelRepositoryHandlers.load = load


async def _list_models(registry: Any, name: str) -> list[Any]:
    try:
        return list(await registry.get_models(name))
    except ModelNotFound:
        return []


def _list_files(folders: Iterable[Path]) -> Files:
    found = set()
    for parent, _, names in (level for folder in folders for level in os.walk(folder)):
        for path in (Path(parent, name) for name in names):
            with suppress(OSError):  # the load reports the error
                status = path.stat()
                found.add((path, status.st_ino, status.st_size, status.st_ctime_ns))
    return frozenset(found)
