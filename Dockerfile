# check=skip=UndefinedVar
# The image of the nodes and clients. Any image with Python 3.15 or newer will do as its base.
ARG BASE_IMAGE=python:3.15-slim
FROM ${BASE_IMAGE}
USER root
WORKDIR /opt/votesync
ENV PATH=/opt/votesync/bin${PATH:+:$PATH}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    PYTHONPATH=/opt/votesync${PYTHONPATH:+:$PYTHONPATH} \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1
# Find Python, and compile what a node imports. The official images have no bytecode, and a read-only container keeps none.
RUN python -c 'import sys; sys.exit(sys.version_info < (3, 15) or sys.prefix == sys.base_prefix)' 2>/dev/null || \
    for python in python3 python; do \
      $python -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null && \
        mkdir -p bin && ln -s "$($python -c 'import sys; print(sys.executable)')" bin/python && break; \
    done || { echo "votesync: the base image has no Python 3.15 or newer" >&2; exit 78; }; hash -r; \
    PYTHONDONTWRITEBYTECODE= python -c 'import argparse, asyncio, concurrent.futures.thread, copy, ctypes, \
      encodings.ascii, encodings.idna, glob, hashlib, hmac, json, pathlib, secrets, tempfile, typing, urllib.parse, uuid'
COPY Dockerfile .
COPY node_runtime node_runtime
RUN chmod -R a+rX . && python -m compileall -q -f -j0 --invalidation-mode unchecked-hash node_runtime && \
    mkdir -p /setup/project && chmod 0 /setup
ENV VOTESYNC_STANDALONE=1
# The entry point switches to the user who owns the project, and drops all privileges. Then it cannot enter /setup.
ENTRYPOINT ["python", "-P", "-m", "node_runtime.standalone"]
CMD ["python", "-m", "node_runtime", "node"]
