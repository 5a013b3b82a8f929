# check=skip=UndefinedVar
# The image of the nodes and clients. Any image with Python 3.11 or newer will do as its base.
ARG BASE_IMAGE=python:3.15-slim
FROM ${BASE_IMAGE}
USER root
WORKDIR /opt/votesync
# Find Python, and compile its standard library. The official images have no bytecode, and a read-only container keeps none.
RUN python -c 'import sys; sys.exit(sys.version_info < (3, 11) or sys.prefix == sys.base_prefix)' 2>/dev/null || \
    for python in python3 python; do \
      $python -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && \
        mkdir -p bin && ln -s "$($python -c 'import sys; print(sys.executable)')" bin/python && break; \
    done || { echo "votesync: the base image has no Python 3.11 or newer" >&2; exit 78; }; \
    PATH=/opt/votesync/bin:$PATH; \
    python -m compileall -q -x '/(site-packages|dist-packages|tests?|idlelib|lib2to3|tkinter|turtledemo)/' \
      "$(python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
ENV PATH=/opt/votesync/bin${PATH:+:$PATH}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    PYTHONPATH=/opt/votesync${PYTHONPATH:+:$PYTHONPATH} PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 VOTESYNC_STANDALONE=1
COPY Dockerfile .
COPY node_runtime node_runtime
# The entry point switches to the user who owns the project, and drops all privileges. Then it cannot enter /setup.
RUN mkdir -p /setup/project && chmod 0 /setup && \
    chmod -R a+rX . && python -m compileall -q -f --invalidation-mode unchecked-hash node_runtime
ENTRYPOINT ["python", "-P", "-m", "node_runtime.standalone"]
CMD ["python", "-m", "node_runtime", "node"]
