"""Checks that the release's images match this version of Sluice."""

from collections.abc import Iterator, Mapping

from sluice_base.version import VERSION

from sluice.services.doctor.group import Group
from sluice.services.doctor.images import NAME_PREFIX, parse_image_name, parse_image_tag
from sluice.services.doctor.installation import Installation, list_images
from sluice.services.doctor.reader import Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.VERSIONS)


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check each workload that runs a Sluice image."""
    if isinstance(installation.workloads, Unknown):
        yield RESULT.unknown("images", installation.workloads, installation.commands)
        return
    images = {
        f"{one['kind'].lower()} {one['metadata']['name']}": image
        for one in (*installation.workloads, *installation.model_servers)
        for image in list_images(one)
        if parse_image_name(image).startswith(NAME_PREFIX)
    }
    yield from check_images(images, VERSION, installation)


def check_images(
    images: Mapping[str, str], mine: str, installation: Installation
) -> Iterator[CheckResult]:
    """Check that all images have the same version as this CLI."""
    tags = {subject: parse_image_tag(image) for subject, image in images.items()}
    known = {tag for tag in tags.values() if tag}
    if not images:
        yield RESULT.not_installed(
            "images", f"no workload in release {installation.release} runs a Sluice image"
        )
    for subject, tag in tags.items():
        if not tag:
            yield RESULT.not_asked(
                subject, f"{images[subject]} is pinned by digest, so its version is unknown"
            )
        elif tag == mine:
            yield RESULT.ok(subject, images[subject])
        elif len(known) > 1:
            others = ", ".join(sorted(known - {tag}))
            message = (
                f"runs {images[subject]}, but other workloads in the release run version {others}"
            )
            yield RESULT.failure(subject, message, installation.upgrade())
        else:
            message = (
                f"runs {images[subject]}, but this CLI is version {mine}: upgrade the release, or"
                " use the matching CLI version"
            )
            yield RESULT.warning(subject, message, installation.upgrade())
