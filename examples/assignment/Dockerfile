# The image of the nodes and the clients. Any Debian or Ubuntu with Python 3.15 or newer will do as its base.
ARG BASE_IMAGE=python:3.15-slim
FROM ${BASE_IMAGE}
WORKDIR /app
COPY *.py ./
# The programs do not run as root, so everybody has to be able to read them.
RUN chmod a+r *.py

# Files of root could only be deleted with sudo. So each container first does two things for the owner of this folder (/project):
# `chown` gives them shared_data, in case Docker has created it, and `setpriv` runs the service's command ("$@") as them.
ENTRYPOINT ["sh", "-c", "chown --reference=/project /shared && \
    exec setpriv --reuid=$(stat -c %u /project) --regid=$(stat -c %g /project) --clear-groups \"$@\"", "sh"]
