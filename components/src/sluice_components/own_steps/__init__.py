"""A team's own steps and checks, as tasks of the training pipeline."""
