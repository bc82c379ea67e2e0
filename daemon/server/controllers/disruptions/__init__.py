"""The leader's part in the disruption budget: grants, waiting operations, and the restart of a job."""
