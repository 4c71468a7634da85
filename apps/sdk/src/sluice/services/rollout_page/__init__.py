"""What the rollout screen and the rollout reports show: status, steps, gates and decisions."""
