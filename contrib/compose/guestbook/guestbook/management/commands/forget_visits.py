"""`manage.py forget_visits`, for a nightly run."""

import os
from datetime import timedelta

from django.core.management.base import BaseCommand
from django.utils import timezone

from guestbook.models import Visit


class Command(BaseCommand):
    help = "Delete the visits that are older than KEEP_DAYS."

    def handle(self, *args: str, **options: object) -> None:
        oldest = timezone.now() - timedelta(days=int(os.environ["KEEP_DAYS"]))
        count, _ = Visit.objects.filter(time__lt=oldest).delete()
        self.stdout.write(f"forgot {count} visits")
