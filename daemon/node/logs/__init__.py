"""The logs of terminated allocations, which a node keeps by age and size."""
