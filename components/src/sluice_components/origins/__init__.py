"""The validation of a recipe at rolling origins, which is part of the step `evaluate`."""
