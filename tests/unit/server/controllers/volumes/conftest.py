from tests.unit.server.endpoints.test_volume_data import site

__all__ = ["site"]
