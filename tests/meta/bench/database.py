"""database: a PostgreSQL with a standby, beside Patroni with etcd and a pair that was set up by hand."""

from tests.meta.bench import everyday


def run(scale):
    return everyday.run(scale, "--products", "encamp", "--work", "database")
