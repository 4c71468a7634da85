"""Installs Spark, and Java if it is missing, into a cache outside Sluice's environment."""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path

REQUIREMENTS = Path(__file__).with_name("requirements.txt")
UV = Path(__file__).resolve().parents[3] / ".uv" / "bin" / "uv"
JAVA_VERSIONS = ("17", "21", "25")
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "sluice" / "spark"


@cache
def find_spark() -> Path:
    """Return SPARK_HOME. The first call on a machine downloads 480 MB."""
    key = hashlib.sha256(REQUIREMENTS.read_bytes()).hexdigest()[:12]
    return install_once(CACHE / f"pyspark-{key}", _install_spark) / "pyspark"


@cache
def find_java() -> Path:
    """Return JAVA_HOME: the system's Java if Spark supports it, or else one that this installs."""
    if home := _find_system_java():
        return home
    if shutil.which("micromamba"):
        folder = install_once(CACHE / "java-25", lambda to: install_with_conda(to, "openjdk=25"))
        return folder / "lib" / "jvm"
    if os.geteuid() == 0 and shutil.which("apt-get"):
        subprocess.run(["apt-get", "update", "-qq"], check=False)
        subprocess.run(["apt-get", "install", "-y", "-qq", "openjdk-17-jre-headless"], check=True)
        return next(Path("/usr/lib/jvm").glob("java-17-openjdk-*"))
    raise RuntimeError("Spark needs Java 17, 21 or 25: put `java` or `micromamba` in PATH")


def _find_system_java() -> Path | None:
    if (java := shutil.which("java")) is None:
        return None
    command = [java, "-XshowSettings:properties", "-version"]
    shown = subprocess.run(command, capture_output=True, text=True, check=False).stderr
    values = dict(re.findall(r"(\S+) = (.*)", shown))
    is_supported = values.get("java.specification.version") in JAVA_VERSIONS
    return Path(values["java.home"]) if is_supported else None


def install_once(folder: Path, install: Callable[[Path], None]) -> Path:
    """Fill a folder of a cache, unless an earlier or concurrent process has done so."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    with (folder.parent / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / ".installed").exists():
            shutil.rmtree(folder, ignore_errors=True)
            install(folder)
            (folder / ".installed").touch()
    return folder


def _install_spark(folder: Path) -> None:
    options = ["--quiet", "--no-config", "--no-deps", "--require-hashes", "--compile-bytecode"]
    places = ["--python", sys.executable, "--target", str(folder), "-r", str(REQUIREMENTS)]
    subprocess.run([str(UV), "pip", "install", *options, *places], check=True)
    # Every session starts new Python processes, which would compile the zipped sources each time.
    zipped = folder / "pyspark" / "python" / "lib" / "pyspark.zip"
    zipped.unlink()
    zipped.symlink_to(folder)


def install_with_conda(folder: Path, package: str) -> None:
    options = ["--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
    subprocess.run(["micromamba", "create", *options, "--prefix", folder, package], check=True)


if __name__ == "__main__":
    find_java()
    find_spark()
