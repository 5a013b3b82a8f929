ARG BASE=node:20-slim
FROM ${BASE}
WORKDIR /app
COPY ring.js ./
CMD ["node", "ring.js"]
