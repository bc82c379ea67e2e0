"""`depends_on`: which groups must wait, and why. Pure.

`conditions.py` judges one group that others wait for, and `gates.py` follows the chain. `migrations.py`
adds the waits for a running migration. The scheduler only gets the
result, and holds placements back; the leader's controller (`daemon/server/controllers/dependencies.py`)
evaluates the job again.
"""
