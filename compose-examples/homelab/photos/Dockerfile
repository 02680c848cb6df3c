FROM python:3.11-slim
COPY requirements.txt copyparty.conf /app/
RUN pip install --no-cache-dir -r /app/requirements.txt
CMD ["copyparty", "-c", "/run/secrets/photos-accounts", "-c", "/app/copyparty.conf"]
