# From the sources, at the root of the repository:
#   docker build --file deploy/Dockerfile --tag anabranch:0.2.0 .
# From a binary DIR/anabranch:
#   docker build --file deploy/Dockerfile --tag anabranch:0.2.0 --build-arg BINARY=prebuilt DIR

# Compiles the binary.
ARG BUILD_IMAGE=rust:1.95-bookworm
# Supplies the shared libraries and the trusted certificates. Its C library must be as new as the binary's.
ARG BASE_IMAGE=buildpack-deps:bookworm-curl
# The stage that supplies the binary: compiled or prebuilt.
ARG BINARY=compiled

FROM ${BUILD_IMAGE} AS compiled
RUN apt-get update && apt-get install --yes --no-install-recommends libclang-dev
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked --package anabranch-server \
    && strip --strip-debug -o /anabranch target/release/anabranch

FROM scratch AS prebuilt
COPY anabranch /anabranch

FROM ${BINARY} AS binary

# Collects the files of the final image. `--version` fails the build if the base lacks a library.
FROM ${BASE_IMAGE} AS files
COPY --from=binary /anabranch /out/usr/local/bin/anabranch
RUN set -eu; \
    /out/usr/local/bin/anabranch --version; \
    for file in $(ldd /out/usr/local/bin/anabranch | grep -o '/[^ ]*') /etc/ssl/certs/ca-certificates.crt; do \
        mkdir -p "/out${file%/*}"; \
        cp -L "$file" "/out$file"; \
    done; \
    mkdir -p /out/tmp /out/var/lib/anabranch; \
    chmod 1777 /out/tmp; \
    chown 65532:65532 /out/var/lib/anabranch

FROM scratch AS runtime
COPY --from=files /out/ /
ENV PATH=/usr/local/bin
USER 65532:65532
WORKDIR /var/lib/anabranch
EXPOSE 4567 4568 4569
ENTRYPOINT ["anabranch"]
CMD ["server"]
