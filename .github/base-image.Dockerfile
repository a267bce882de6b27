# Dependabot reads FROM, but not ARG. Copy its updates to BASE_IMAGE in the Dockerfile; a test compares the two.
FROM node:26.13.1-bookworm-slim@sha256:0042e17d232a87a2cd485be1da7900fca4d10a4ad11b29e9285da1d2e54798c9
