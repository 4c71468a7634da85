"""A team's own code: finds its modules, calls its functions, and packages it with a model."""
