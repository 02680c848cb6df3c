from django.http import HttpRequest, JsonResponse
from django.urls import path

from .models import Note
from .tasks import QUEUE, store


def notes(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        QUEUE.enqueue(store, request.body.decode())
    return JsonResponse({"notes": list(Note.objects.values())})


urlpatterns = [path("", notes)]
