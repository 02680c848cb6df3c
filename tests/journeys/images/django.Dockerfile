FROM python:3.11-slim
COPY packages /opt/packages
ENV PYTHONPATH=/opt/packages PYTHONUNBUFFERED=1
