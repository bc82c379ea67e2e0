"""Sizes as job files, volume files, Compose files and drivers write them."""

import pytest

from plugins.sizes import bytes_of


@pytest.mark.parametrize(
    ("text", "binary", "decimal"),
    [
        ("0", 0, 0),
        ("512b", 512, 512),
        ("2k", 2048, 2000),
        (" 10 MB ", 10_485_760, 10_000_000),
        ("1.5GiB", 1_610_612_736, 1_610_612_736),
        ("1Mi", 1_048_576, 1_048_576),
        ("0.3KB", 307, 300),
        ("1PB", 1_125_899_906_842_624, 1_000_000_000_000_000),
    ],
)
def test_only_the_decimal_mode_counts_in_thousands(text, binary, decimal):
    assert (bytes_of(text), bytes_of(text, is_decimal=True)) == (binary, decimal)


@pytest.mark.parametrize("text", ["", "MB", "-1", "1e3", "1,5G", "1 000", "5x", "1.G", "٣", "9" * 21])
def test_what_is_no_size(text):
    assert bytes_of(text) is None
