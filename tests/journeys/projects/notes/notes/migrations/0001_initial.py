from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel("Note", [("id", models.BigAutoField(primary_key=True)), ("text", models.TextField())]),
        migrations.CreateModel(
            "Upload", [("id", models.BigAutoField(primary_key=True)), ("checksum", models.TextField())]
        ),
    ]
