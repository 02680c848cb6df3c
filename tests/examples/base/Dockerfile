# The lab's python:3.11-slim with pip, as in the official image. Its packages come from a server in the lab.
FROM python:3.11-slim
ARG SERVER
ARG PIP_VERSION
# Compiling all modules of scikit-learn would take most of the time of a build.
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=http://$SERVER/ PIP_TRUSTED_HOST=$SERVER PIP_BREAK_SYSTEM_PACKAGES=1 PIP_NO_COMPILE=0
ADD http://$SERVER/pip-$PIP_VERSION-py3-none-any.whl /tmp/pip.whl
RUN python3 /tmp/pip.whl/pip install --no-cache-dir --ignore-installed pip==$PIP_VERSION
