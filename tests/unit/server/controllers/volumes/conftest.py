from tests.unit.server.endpoints.storage.test_volume_data import site

__all__ = ["site"]
