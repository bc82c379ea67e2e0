"""A small Django project that counts its visits in PostgreSQL."""
