from django.db import models


class Note(models.Model):
    text = models.TextField()


class Upload(models.Model):
    checksum = models.TextField()
