# Builds leasehold as a static binary in an otherwise empty image.
#
#   docker build --file docs/deploy/Dockerfile --build-arg FEATURES=redis,etcd --tag leasehold .
#
# To add it to another image: COPY --from=leasehold /leasehold /usr/local/bin/leasehold
FROM rust:1-slim-bookworm AS build
RUN apt-get update && \
    apt-get install --yes --no-install-recommends ca-certificates libprotobuf-dev musl-tools protobuf-compiler && \
    rustup target add x86_64-unknown-linux-musl
COPY . /source
ARG FEATURES=redis
RUN cargo install --locked --path /source/lock-cli --target x86_64-unknown-linux-musl --features "$FEATURES" --root /built

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /built/bin/leasehold /leasehold
USER 65532:65532
ENTRYPOINT ["/leasehold"]
