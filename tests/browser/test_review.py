"""A rollout with real servers is decided in the review queue, on the labels of nycflights13."""

import re
from importlib.metadata import distribution

import httpx
import pandas as pd
import sluice
import yaml
from playwright.sync_api import expect
from sklearn.linear_model import LogisticRegression
from sluice.services.installation.target import Target
from sluice_console.server import serve_console
from support.cli import command_line
from support.console.browser import check_page, open_page, visit
from support.eventually import eventually
from support.local.world import laptop_in

INPUTS = ["dep_delay", "distance", "hour"]
QUEUE = "/deployments/default/late/review"


def read_flights():
    file = distribution("nycflights13").locate_file("nycflights13/data/flights.csv.zip")
    rows = pd.read_csv(file, usecols=[*INPUTS, "arr_delay"], nrows=20_000).dropna()
    rows = rows.sample(frac=1, random_state=1, ignore_index=True)
    return rows[INPUTS].assign(late=(rows["arr_delay"] > 15).astype(int))


def deploy(laptop, client, training, holdout):
    """Apply the drafted policy up to its shadow, without the gates on requests."""
    model = LogisticRegression(max_iter=1_000).fit(training[INPUTS], training["late"])
    client.import_model(model, holdout, target="late", name="late")
    file, workspace = laptop.folder / f"{len(training)}.yaml", laptop.folder / "workspace"
    assert not command_line.sluice(
        laptop.folder, "rollout", "init", "late", "-f", str(file), "-w", str(workspace)
    ).returncode
    document = yaml.safe_load(file.read_text())
    spec, analysis = (
        document["spec"],
        {"gates": ["quality"], "minDuration": "1s", "maxDuration": "168h"},
    )
    spec["gates"] = [one for one in spec["gates"] if one["name"] == "quality"]
    spec["strategy"]["steps"] = [
        {"mirror": {"percent": 100}},
        {"analysis": analysis},
        {"approval": {}},
        {"setWeight": 100},
    ]
    spec["recording"] = {}
    laptop.sluice("apply", "-f", laptop.write(document))


def test_a_rollout_is_decided_by_labelling_its_disagreements(browser, tmp_path):
    flights = read_flights()
    with (
        laptop_in(tmp_path, in_process=True) as laptop,
        serve_console(Target(home=laptop.home.root), 0) as address,
        open_page(browser, address) as page,
        httpx.Client(trust_env=False, timeout=60) as http,
    ):
        client = sluice.Client(home=laptop.home.root, workspace=tmp_path / "workspace")
        deploy(laptop, client, flights[4_000:4_500], flights[-2_000:])
        laptop.until_phase("Healthy", "late")
        deploy(laptop, client, flights[4_000:9_000], flights[-2_000:])
        laptop.until(lambda seen: "Waiting for a verdict" in seen["message"], "late")
        for first in range(0, 4_000, 500):
            body = {"instances": flights[INPUTS][first : first + 500].to_dict("records")}
            http.post(
                laptop.url("late"), json=body, headers={"x-request-id": str(first)}
            ).raise_for_status()
        laptop.until(lambda seen: "4,000 predictions" in seen["message"], "late")
        assert 0 < client.rollout("late").status().gates[0].remaining_reviews < 100

        def is_decided():
            return "approval" in laptop.view("late")["message"]

        def find_row():
            visit(page, QUEUE)
            return is_decided() or page.locator("#row").count()

        labels = 0
        while (
            page.locator("#row").count() or eventually(find_row, 60, every=1)
        ) and not is_decided():
            request, row = re.search(
                r"Request (\d+), row (\d+)", page.inner_text("#inputs")
            ).groups()
            flight = flights.iloc[int(request) + int(row)]
            assert f"{flight['distance']:.0f}" in page.inner_text("#inputs")
            if labels == 5:
                expect(page.locator("#progress")).to_contain_text("more labels to decide")
                expect(page.locator("#reveal")).to_have_count(0)
                check_page(page, "review-rollout")
            with page.expect_navigation():
                page.keyboard.press(f"{flight['late']:.0f}")
            labels += 1
            assert labels < 150, laptop.view("late")["message"]

        page.get_by_role("link", name="Rollout", exact=True).click()
        expect(page.locator("#gate-quality")).to_contain_text("reviewed disagreements")
        expect(page.locator("#gate-quality .badge").first).to_contain_text("Safe")
        check_page(page, "review-decided")
        assert len(client.reviews("late", labelled=True)) == labels
        assert all(one.equal for one in laptop.home.replay("late", 2))
