"""What runs inside the container of a replicated PostgreSQL, and the runtime that is mounted there.

Theory: the launcher (`__main__`) is the container's first process. It gets the data ready: the first member creates or
adopts it, and every other one clones it. Then it starts Patroni (`patroni_process`), which takes all decisions, and
stays as its guard. Patroni's store is one record on the servers, which both reach through the node's socket.

Not here: that record and its rules (`daemon/model/storage/database.py`).
"""
