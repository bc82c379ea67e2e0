"""Child jobs: launches of periodic jobs, and dispatches of parameterized jobs."""
