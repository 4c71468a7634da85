"""`python -m sluice_serving.launcher start FOLDER` is like `mlserver start`, but starts sooner."""

import gc
import sys
from types import ModuleType

IMPORT_OBJECTS = 50_000
"""The garbage collection threshold until the runtime sets its own. Imports leave little garbage."""


def main() -> None:
    """Run MLServer's command line without `mlserver infer`, whose client is slow to import."""
    gc.set_threshold(IMPORT_OBJECTS)
    client = ModuleType("mlserver.batch_processing")
    vars(client).update(process_batch=None, CHOICES_TRANSPORT=["rest"])
    sys.modules[client.__name__] = client
    from mlserver.cli import main as run_mlserver  # noqa: PLC0415 - imports the client

    run_mlserver()


if __name__ == "__main__":
    main()
