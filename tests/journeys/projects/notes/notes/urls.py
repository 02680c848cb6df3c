from django.http import HttpRequest, JsonResponse
from django.urls import path

from .models import Note
from .tasks import QUEUE, store
from .uploads import uploads


def notes(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        QUEUE.enqueue(store, request.body.decode())
    return JsonResponse({"notes": list(Note.objects.values())})


urlpatterns = [path("", notes), path("uploads", uploads)]
