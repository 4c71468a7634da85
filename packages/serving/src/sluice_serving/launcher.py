"""`python -m sluice_serving.launcher start FOLDER` serves one model over HTTP."""

import argparse
import logging
import sys
from pathlib import Path

import uvloop

from sluice_serving.asgi.server import serve
from sluice_serving.errors import HttpError, SettingsError


def main() -> None:
    """Run the server until it receives SIGTERM or SIGINT."""
    parser = argparse.ArgumentParser(description="Serve one model package over HTTP.")
    parser.add_argument("command", choices=["start"])
    parser.add_argument("folder", type=Path, help="has settings.json and model-settings.json")
    folder = parser.parse_args().folder
    logging.basicConfig(format="%(asctime)s %(levelname)s - %(message)s", stream=sys.stdout)
    logging.getLogger("mlserver.sluice").setLevel(logging.INFO)
    try:
        uvloop.run(serve(folder))
    except (SettingsError, HttpError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
