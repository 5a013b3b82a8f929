ARG BASE
FROM ${BASE}
COPY tutor.py /code/tutor.py
CMD ["python3", "-u", "/code/tutor.py"]
