"""The parts of `encamp cluster`: setting up a machine, and checking a whole cluster."""
