"""What the instructions of an image say about its files."""

import pytest

from daemon.cli.images.dockerfile import names_file, own_layers_max


@pytest.mark.parametrize(
    ("instructions", "is_named"),
    [
        ("COPY conf/.env /app/", True),
        ('copy --chown=1 ["a b", "./conf/.env", "/app/"]', True),
        ("COPY a \\\n# comment\n  conf/.env ./\r\n", True),
        ("COPY conf/.env ./ # buildkit", True),
        ("COPY --from=first /app/.env ./", True),
        ("COPY . .", False),
        ("COPY conf conf/.env", False),
        ("COPY conf/.env* .env ./", False),
        ("# COPY conf/.env ./\n", False),
    ],
)
def test_only_a_source_that_is_the_very_file_names_it(instructions, is_named):
    assert names_file(instructions, "conf/.env") == is_named


def test_a_folder_that_a_base_image_has_copied_counts_as_the_projects():
    history = ["CMD [app]", "RUN make # buildkit", "COPY . /app # buildkit", "ADD rootfs.tar.xz / # buildkit"]
    assert own_layers_max("FROM onbuild\nCMD app", history) == 3
    assert own_layers_max("FROM base\nCOPY app /app", history[3:]) == 1
