"""`make chaos`: a production cluster on real machines under operations and faults, judged by its clients.

Theory: a round does something to the cluster (operations.py, faults.py), and declares only which jobs that may
interrupt. Clients write what they see into a timeline (clients.py). The same checks then judge every round: checks.py
reads the timeline, and audits.py the data. No round has an assertion of its own. encamp is reached only through
commands, HTTP, SQL and /proc, so any version can be judged. docs/chaos.md is the manual.
"""
