"""Rows that name files. A file is written before its row and removed after it, so no row ever lacks its file."""

import hashlib
import os
import pathlib

from django.http import HttpRequest, JsonResponse

from .models import Upload

FOLDER = pathlib.Path("/uploads")
# Removing old uploads exposes files that were saved later than the database; adding new ones, the opposite.
N_KEPT = 50


def add() -> None:
    content = os.urandom(20_000)
    checksum = hashlib.sha256(content).hexdigest()
    (FOLDER / checksum).write_bytes(content)
    Upload.objects.create(checksum=checksum)
    for old in Upload.objects.order_by("-id")[N_KEPT:]:
        old.delete()
        (FOLDER / old.checksum).unlink()


def is_intact(checksum: str) -> bool:
    file = FOLDER / checksum
    return file.exists() and hashlib.sha256(file.read_bytes()).hexdigest() == checksum


def uploads(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        add()
        return JsonResponse({})
    return JsonResponse({upload.checksum: is_intact(upload.checksum) for upload in Upload.objects.all()})
