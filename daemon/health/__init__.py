"""Whether an instance is available, and whether planned work may stop it. No other code decides these. Pure.

`availability.py` judges instances, and `budget.py` chooses those that may stop.
"""
