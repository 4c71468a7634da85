# The scenario of `sluice demo`.
deployment: flights-late
prepare: [prepare.py, extract.py, traffic.py]
traffic:
  file: raw/traffic.parquet
  id: request_id
  asked: asked_at
  label: late
  known: known_at
  per_second: 30
  sticky_users: 20
  sticky_share: 0.3
opening:
  name: v1
  story: two winter months, no weather
  project: sluice.yaml
  deployment: rollouts/v1.yaml
  outcome: Promoted
acts:
- name: v2
  story: trained on more data and the weather; must prove that it is better
  project: sluice-v2.yaml
  deployment: rollouts/v2.yaml
  outcome: Promoted
  limit_seconds: 600
- name: v3
  story: trained without one of the three airports; fails on its flights
  project: sluice-v3.yaml
  deployment: rollouts/v3.yaml
  outcome: RolledBack
- name: v4
  story: trained on wrong labels; fast and without errors, but inaccurate
  project: sluice-v4.yaml
  deployment: rollouts/v4.yaml
  outcome: RolledBack
  # v4 calls most flights late. That is right on a stormy day, so its shadow starts on a calm one.
  traffic_from: 2013-06-20
