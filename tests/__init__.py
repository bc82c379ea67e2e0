"""Tests and benchmarks of encamp."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
