"""The one page."""

from django.http import HttpRequest, HttpResponse
from django.urls import path

from guestbook.models import Visit

GREETING = "Hello"


def index(request: HttpRequest) -> HttpResponse:
    Visit.objects.create()
    return HttpResponse(f"{GREETING}, visitor {Visit.objects.count()}\n")


urlpatterns = [path("", index)]
