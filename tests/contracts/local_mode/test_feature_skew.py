"""Wrong values in the online store roll back a canary whose spec does not mention skew."""

import json

from support.eventually import eventually
from support.local.skewed_store import SkewedStore
from support.local.world import NAME, laptop_in


def test_a_candidate_with_wrong_features_is_rolled_back_and_the_monitor_names_them(tmp_path):
    with laptop_in(tmp_path, in_process=True) as laptop:
        store = SkewedStore(laptop)
        store.deploy_first()
        candidate = store.start_canary(hours=48, wrong_share=0.2)

        store.send_until(lambda: laptop.view()["phase"] != "Progressing", every=0.1, within=120)

        seen = laptop.until_phase("RolledBack")
        assert "Gate skew: harm proven" in seen["message"]
        verified = next(one for one in seen["conditions"] if one["type"] == "FeaturesVerified")
        assert verified["reason"] == "SkewHarm"
        laptop.sluice("rollout", "explain", NAME)

        def read_shares():
            status = json.loads(laptop.run("monitor", NAME, "-o", "json").out)["status"] or {}
            found = {one["revision"]: one["wrong"] for one in status.get("skew", ()) if one["rows"]}
            return len(found) == 2 and found[candidate] > 0 and found  # the status trails the gate

        shares = eventually(read_shares, within=60)
        assert shares[seen["stable"]] == 0
        assert "wrong feature" in laptop.run("monitor", NAME).out
