"""Installs Kafka's jars, and Java and Maven if they are missing, into a cache."""

import hashlib
import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

from support.spark.install import CACHE as SPARK_CACHE
from support.spark.install import find_java, install_once, install_with_conda

JARS = Path(__file__).with_name("jars.txt")
CACHE = SPARK_CACHE.with_name("kafka")
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:2.8:copy-dependencies"
PROJECT = """<project><modelVersion>4.0.0</modelVersion>
<groupId>sluice</groupId><artifactId>kafka</artifactId><version>1</version>
<dependencies>{}</dependencies></project>"""
DEPENDENCY = """<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>
<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
</dependency>"""


@cache
def find_jars(listing: Path = JARS) -> Path:
    """Return the folder of the jars. The first call on a machine downloads 43 MB."""
    key = hashlib.sha256(listing.read_bytes()).hexdigest()[:12]
    folder = CACHE / f"jars-{key}"
    if not (folder / ".installed").exists():
        maven = _find_maven()
        install_once(folder, lambda _: _install_jars(maven, listing, folder))
    return folder


def find_spark_connector() -> Path:
    """Return the folder of the jars with which Spark reads topics."""
    return find_jars(JARS.with_name("spark-jars.txt"))


def _find_maven() -> str:
    if found := shutil.which("mvn"):
        return found
    if shutil.which("micromamba"):
        folder = install_once(CACHE / "maven", lambda to: install_with_conda(to, "maven"))
        return str(folder / "bin" / "mvn")
    if os.geteuid() == 0 and shutil.which("apt-get"):
        subprocess.run(["apt-get", "update", "-qq"], check=False)
        subprocess.run(["apt-get", "install", "-y", "-qq", "maven"], check=True)
        return "mvn"
    raise RuntimeError("Installing Kafka needs Maven: put `mvn` or `micromamba` in PATH")


def _install_jars(maven: str, listing: Path, folder: Path) -> None:
    pinned = [line.split() for line in listing.read_text().splitlines() if not line.startswith("#")]
    folder.mkdir()
    listed = "".join(DEPENDENCY.format(*name.split(":")) for name, _ in pinned)
    (folder / "pom.xml").write_text(PROJECT.format(listed))
    command = [maven, "--quiet", "--batch-mode", COPY_JARS, f"-DoutputDirectory={folder}"]
    java = {"JAVA_HOME": str(find_java()), "MAVEN_OPTS": "-XX:TieredStopAtLevel=1"}
    subprocess.run(command, cwd=folder, env=java | dict(os.environ), check=True)
    found = {hashlib.sha256(jar.read_bytes()).hexdigest() for jar in folder.glob("*.jar")}
    if found != {digest for _, digest in pinned}:
        wrong = [name for name, digest in pinned if digest not in found]
        raise RuntimeError(f"The downloaded jars differ from the checksums in {listing}: {wrong}")


if __name__ == "__main__":
    find_java()
    find_jars()
