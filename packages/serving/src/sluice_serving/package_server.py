"""`python -m sluice_serving.package_server FOLDER` serves packages that are not verified yet.

`mlserver start FOLDER` puts the folder first on the import path and reads its `settings.json`,
which can name code to run. Under Seldon Core 1, that folder is the downloaded package. This command
takes MLServer's settings only from the environment.
"""

import asyncio
import sys

from mlserver import MLServer, Settings
from mlserver.logging import configure_logger
from mlserver.utils import install_uvloop_event_loop

from sluice_serving.repository import PackageRepository

USAGE = "usage: python -m sluice_serving.package_server FOLDER"


async def serve(folder: str) -> None:
    """Serve the packages in a folder until the process is stopped."""
    settings = Settings(
        model_repository_root=folder, model_repository_implementation=PackageRepository
    )
    models = await PackageRepository(folder).list() if settings.load_models_at_startup else []
    await MLServer(settings).start(models)


def main() -> None:
    """Run the server."""
    if len(arguments := sys.argv[1:]) != 1:
        sys.exit(USAGE)
    configure_logger()
    install_uvloop_event_loop()
    asyncio.run(serve(*arguments))


if __name__ == "__main__":
    main()
