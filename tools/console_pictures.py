"""Make pictures of the console.

Without arguments, copy the tops of the screenshots of `pytest tests/browser` to docs/assets. With a
folder, write a desktop, a phone and a terminal picture of each situation in
tests/support/console/situations.py to it. This needs `script` from util-linux.
"""

# The test helpers are importable only at run time.
# mypy: disable-error-code="import-not-found"

import argparse
import io
import logging
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from PIL import Image
from playwright.sync_api import Browser
from rich.console import Console
from rich.terminal_theme import MONOKAI
from rich.text import Text
from sluice.services.installation.target import Target
from sluice_console.server import serve_console

ROOT: Final = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(ROOT / "tests"), str(ROOT / "tools")]

from screenshots import SLUICE, TERMINAL_PAGE  # noqa: E402
from support.console.browser import launch_browser, open_page, visit  # noqa: E402
from support.console.situations import RARE_SITUATIONS, SITUATIONS  # noqa: E402

SCREENS: Final = {"desktop": (1360, 850), "phone": (390, 844)}
COLUMNS: Final = 100
HEIGHTS: Final = {"overview": 974, "rollout": 1470, "approval": 840, "monitor": 930}
"""How many pixels of each screenshot the docs show."""


def copy_to_docs() -> None:
    """Crop each screenshot, and reduce its palette."""
    for name, height in HEIGHTS.items():
        with Image.open(ROOT / "build" / "screenshots" / f"{name}.png") as image:
            top = image.convert("RGB").crop((0, 0, image.width, min(height, image.height)))
            small = top.quantize(128, Image.Quantize.FASTOCTREE)
            small.save(ROOT / "docs" / "assets" / f"console-{name}.png", optimize=True)


def capture_console(browser: Browser, path: str, stem: Path) -> None:
    """Save a whole page of the current folder's console, at each screen size."""
    with serve_console(Target(), 0) as address, open_page(browser, address) as page:
        visit(page, path)
        for name, (width, height) in SCREENS.items():
            page.set_viewport_size({"width": width, "height": height})
            page.screenshot(path=f"{stem}-{name}.png", full_page=True, caret="initial")
            print(f"{stem}-{name}.png: {page.evaluate('document.body.scrollHeight')} pixels tall")


def capture_terminal(browser: Browser, line: str, stem: Path) -> None:
    """Save a `sluice` command with its output."""
    terminal = {"COLUMNS": str(COLUMNS), "TERM": "xterm-256color"}
    command = shlex.join([str(SLUICE), *line.split()])
    done = subprocess.run(
        ["script", "--quiet", "--command", command, os.devnull],
        env={name: value for name, value in os.environ.items() if name != "NO_COLOR"} | terminal,
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        text=True,
        check=False,
    )
    console = Console(record=True, width=COLUMNS, file=io.StringIO())
    console.print(Text.from_ansi(f"$ sluice {line}\n{done.stdout.rstrip()}"))
    html = console.export_html(theme=MONOKAI, code_format=TERMINAL_PAGE, inline_styles=True)
    with browser.new_page(viewport={"width": 880, "height": 100}) as page:
        page.set_content(html)
        page.screenshot(path=f"{stem}-terminal.png", full_page=True)


def capture_situations(output: Path, numbers: Sequence[int]) -> None:
    """Save the pictures of some situations. File names do not reveal the situation."""
    with tempfile.TemporaryDirectory() as temporary, launch_browser() as browser:
        for number, situation in enumerate((SITUATIONS | RARE_SITUATIONS).values(), start=1):
            if number not in (numbers or range(1, len(SITUATIONS) + 1)):
                continue
            with situation.open(folder := Path(temporary, str(number))):
                os.chdir(folder)  # commands then need no --home
                capture_console(browser, situation.page, output / str(number))
                capture_terminal(browser, situation.command, output / str(number))


def main() -> None:
    """Make the pictures that the arguments select."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path)
    parser.add_argument("numbers", nargs="*", type=int, help="the situations; by default, 1 to 8")
    arguments = parser.parse_args()
    if arguments.folder:
        logging.disable(logging.WARNING)
        capture_situations(arguments.folder.resolve(), arguments.numbers)
    else:
        copy_to_docs()


if __name__ == "__main__":
    main()
