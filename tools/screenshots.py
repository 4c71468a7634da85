"""Make the pictures in docs/assets from a real rollback. Needs `chromium` and `script`.

The script trains a model on generated customers, serves it, and rolls out a second version that
was trained on hours instead of minutes. That version passes its offline checks and loses on live
traffic. The output of each command is printed, as the source of the examples in the README.
"""

import csv
import io
import os
import random
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import httpx
from PIL import Image
from rich.console import Console
from rich.terminal_theme import MONOKAI
from rich.text import Text
from sluice_operator.controller.explainer import NOTIFICATION_SECONDS

ASSETS: Final = Path(__file__).resolve().parents[1] / "docs" / "assets"
SLUICE: Final = Path(sys.executable).with_name("sluice")
COLUMNS: Final = 100
INPUTS: Final = {"plan": "BYTES", "age": "INT64", "monthly_minutes": "FP64"}
TERMINAL_PAGE: Final = """<!DOCTYPE html><meta charset="utf-8">
<body style="margin: 0; color: {foreground}; background: {background}">
<pre style="margin: 16px; font: 14px/17px 'DejaVu Sans Mono', monospace">{code}</pre>"""

Customer = dict[str, str | float]


def draw_customers(count: int, seed: int, minutes_per_unit: int = 1) -> list[Customer]:
    """Return customers whose churn depends on their plan, age and usage."""
    rng = random.Random(seed)
    customers: list[Customer] = []
    for _ in range(count):
        plan, age = rng.choice(["basic", "family", "business"]), rng.randint(18, 90)
        minutes = rng.expovariate(1 / 200)
        months = rng.gauss(5 + 5 * (plan == "family") + age / 20 + minutes / 50, 3)
        usage, churn = round(minutes / minutes_per_unit, 1), "no" if months > 11 else "yes"  # noqa: PLR2004
        customers.append({"plan": plan, "age": age, "monthly_minutes": usage, "churn": churn})
    return customers


def write_table(path: Path, rows: list[Customer]) -> None:
    """Write the rows as CSV."""
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)


def sluice(folder: Path, line: str, *, in_terminal: bool = False) -> str:
    """Run one command in the folder, and print and return its output."""
    environment = os.environ | {"COLUMNS": str(COLUMNS), "TERM": "xterm-256color"}
    environment.pop("NO_COLOR", None)
    command = [str(SLUICE), *line.split()]
    if in_terminal:
        command = ["script", "--quiet", "--return", "--command", shlex.join(command), os.devnull]
    output = subprocess.check_output(
        command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, text=True
    )
    print(f"$ sluice {line}\n{Text.from_ansi(output).plain}", flush=True)
    return output


def send_traffic_until_rollback(folder: Path, port: int) -> None:
    """Send requests, submit their labels after every hundred, and stop at the rollback."""
    url = f"http://127.0.0.1:{port}/v2/models/churn/infer"
    labels: list[Customer] = []
    for number, customer in enumerate(draw_customers(3000, seed=2), start=1):
        inputs = [
            {"name": name, "shape": [1], "datatype": datatype, "data": [customer[name]]}
            for name, datatype in INPUTS.items()
        ]
        body = {"id": f"customer-{number}", "inputs": inputs}
        httpx.post(url, json=body, trust_env=False).raise_for_status()
        labels.append({"request_id": f"customer-{number}", "label": customer["churn"]})
        time.sleep(0.03)
        if number % 100 == 0:
            write_table(folder / "labels.csv", labels[-100:])
            sluice(folder, "ledger label labels.csv")
            if "RolledBack" in sluice(folder, "rollout list"):
                time.sleep(NOTIFICATION_SECONDS)  # the explanation follows the rollback
                return
    sys.exit("The candidate was not rolled back, so there is nothing to show.")


def roll_out_worse_model(folder: Path, port: int) -> None:
    """Serve version 1, and roll out a version 2 whose training data has the wrong unit."""
    sluice(folder, "apply -f churn.yaml")
    sluice(folder, "rollout watch churn --exit-code --timeout 3m")
    sluice(folder, "ask churn customers.csv --rows 3")
    write_table(folder / "customers.csv", draw_customers(5000, seed=1, minutes_per_unit=60))
    sluice(folder, "train")
    deployment = folder / "churn.yaml"
    deployment.write_text(deployment.read_text().replace("models:/churn/1", "models:/churn/2"))
    print(deployment.read_text())
    sluice(folder, "rollout plan -f churn.yaml")
    sluice(folder, "apply -f churn.yaml")
    send_traffic_until_rollback(folder, port)


def capture_page(page: Path, name: str, width: int, height: int) -> None:
    """Save the top of an HTML page as a PNG with a small palette."""
    raw = page.with_suffix(".png")
    options = ["--headless", "--no-sandbox", "--hide-scrollbars", "--disable-background-networking"]
    # the window includes browser controls, so it is larger than the part that is kept
    size = [f"--window-size={width},{height + 200}", "--force-device-scale-factor=1.5"]
    command = ["chromium", *options, *size, f"--screenshot={raw}", page.as_uri()]
    subprocess.run(command, capture_output=True, check=True)
    with Image.open(raw) as image:
        top = image.convert("RGB").crop((0, 0, image.width, int(height * 1.5)))
        top.quantize(64, Image.Quantize.FASTOCTREE).save(ASSETS / name, optimize=True)


def capture_terminal(folder: Path, line: str, name: str) -> None:
    """Save a command and its output as they look in a terminal."""
    text = Text.from_ansi(f"$ sluice {line}\n{sluice(folder, line, in_terminal=True).rstrip()}")
    console = Console(record=True, width=COLUMNS, file=io.StringIO())
    console.print(text)
    page = folder / "terminal.html"
    page.write_text(
        console.export_html(theme=MONOKAI, code_format=TERMINAL_PAGE, inline_styles=True)
    )
    capture_page(page, name, int(COLUMNS * 8.43) + 32, len(text.split()) * 17 + 32)


def main() -> None:
    """Run the rollout in a temporary folder, or in the empty folder that the argument names."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(sys.argv[1] if sys.argv[1:] else temporary).resolve()
        write_table(folder / "customers.csv", draw_customers(5000, seed=1))
        sluice(folder, "init churn --from customers.csv --target churn")
        sluice(folder, "train")
        sluice(folder, "rollout init churn")
        sluice(folder, f"up --port {port}")
        try:
            roll_out_worse_model(folder, port)
            capture_terminal(folder, "rollout get churn", "status.png")
            sluice(folder, "rollout explain churn --html explain.html")
            capture_page(folder / "explain.html", "rollback.png", 1000, 860)
        finally:
            sluice(folder, "down")


if __name__ == "__main__":
    main()
