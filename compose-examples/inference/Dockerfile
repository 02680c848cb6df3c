FROM python:3.11-slim
WORKDIR /app
COPY requirements.txt .
RUN pip install --no-cache-dir -r requirements.txt
# The package contains the model. In a layer of its own, a new model does not copy the runtime to all hosts again.
ARG MAGIKA=0.6.1
RUN pip install --no-cache-dir magika==$MAGIKA
COPY *.py ./
ENV PYTHONUNBUFFERED=1
USER nobody
CMD ["python3", "server.py"]
