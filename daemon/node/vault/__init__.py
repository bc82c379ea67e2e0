"""Tokens, secrets and certificates for tasks with a `vault` block.

`core.py` decides when what is asked for, and `session.py` carries that out for one task. It asks a real Vault
(`remote.py`, over `client.py`), or else the servers, which only issue certificates (`certificates.py`).
"""
