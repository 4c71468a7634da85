"""Copy the tops of the screenshots that `pytest tests/browser` has made to docs/assets."""

from pathlib import Path
from typing import Final

from PIL import Image

ROOT: Final = Path(__file__).resolve().parents[1]
HEIGHTS: Final = {"overview": 1000, "rollout": 1490, "approval": 790, "monitor": 930}
"""How many pixels of each screenshot the docs show."""


def main() -> None:
    """Crop each screenshot, and reduce its palette."""
    for name, height in HEIGHTS.items():
        with Image.open(ROOT / "build" / "screenshots" / f"{name}.png") as image:
            top = image.convert("RGB").crop((0, 0, image.width, min(height, image.height)))
            small = top.quantize(128, Image.Quantize.FASTOCTREE)
            small.save(ROOT / "docs" / "assets" / f"console-{name}.png", optimize=True)


if __name__ == "__main__":
    main()
