"""Only `services/installation` decides between local mode and a cluster."""

import re

from support.house import ROOT, files

INSTALLATION = ROOT / "apps/sdk/src/sluice/services/installation"
ADVICE = (
    "Do not test `is_cluster` outside services/installation. Call a method of"
    " `choose_installation(target)`, or add one to both implementations and to"
    " tests/apiserver/test_installation.py. If an option, a rule or a text applies to only one kind"
    " of installation, test the field of `target.traits` that states the reason."
)


def test_only_the_installation_package_tests_for_a_cluster():
    uses = [
        f"{path.relative_to(ROOT)}:{number}"
        for path in files()
        if "src" in path.relative_to(ROOT).parts and not path.is_relative_to(INSTALLATION)
        if b"is_cluster" in (content := path.read_bytes())
        for number, line in enumerate(content.splitlines(), 1)
        if re.search(rb"\bis_cluster\b", line)
    ]
    assert uses == [], ADVICE
