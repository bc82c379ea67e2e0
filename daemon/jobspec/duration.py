"""The former place of `plugins.durations`."""

from plugins.durations import format_duration as format_duration
