"""`sluice rehearse`: test a ModelDeployment against simulated candidates."""
