FROM python:3.11-slim AS base
WORKDIR /app
ENV PYTHONUNBUFFERED=1
COPY requirements.txt .
RUN pip install --no-cache-dir --constraint requirements.txt numpy

FROM base AS steps
RUN pip install --no-cache-dir -r requirements.txt
COPY *.py ./

# This image goes to all hosts, and does not need scikit-learn.
FROM base AS serve
COPY model.py serve.py ./
USER nobody
CMD ["python3", "serve.py"]
