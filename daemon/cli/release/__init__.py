"""The way from a file to a running job, for `deploy`, `job run`, `job plan`, `apply` and rehearsals."""
