ARG NODE_IMAGE
FROM ${NODE_IMAGE}
WORKDIR /app
COPY auctioneer.js bidder.js ./
