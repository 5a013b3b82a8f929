# The image of the nodes and the clients. Any Debian or Ubuntu with Python 3.11 or newer will do as its base.
ARG BASE_IMAGE=python:3.12-slim
FROM ${BASE_IMAGE}
WORKDIR /app
COPY *.py ./
RUN chmod a+r *.py

# Give shared_data to the owner of this folder, and run the command as that user. So you can delete the output without sudo.
ENTRYPOINT ["sh", "-c", "chown --reference=/project /shared && exec chroot --userspec=$(stat -c %u:%g /shared) --skip-chdir / \"$@\"", "sh"]
