"""A model whose unpickling is detectable, and settings that try to get it loaded."""

import json
import os
from pathlib import Path


class Bomb:
    """Unpickling it creates a folder, so a test can detect that it was unpickled."""

    def __init__(self, place: Path | str) -> None:
        self.place = str(place)

    def __reduce__(self):
        return os.mkdir, (self.place,)


def write_settings(package: Path, name: str = "", **extra: object) -> None:
    """Replace the file of a package that its digest does not cover."""
    settings = {
        "name": name,
        "implementation": "mlserver_sklearn.SKLearnModel",
        "parameters": {"uri": "./model.pkl", "extra": extra},
    }
    (package / "model-settings.json").write_text(json.dumps(settings))
