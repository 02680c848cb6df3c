FROM python:3.11-slim
COPY requirements.txt radicale.conf /app/
RUN pip install --no-cache-dir -r /app/requirements.txt
CMD ["radicale", "--config", "/app/radicale.conf"]
