# From the sources, at the root of the repository:
#   docker build --file deploy/Dockerfile --tag anabranch:0.8.0 .
# From a binary DIR/anabranch, such as the unpacked archive of `cargo xtask dist`:
#   docker build --file deploy/Dockerfile --tag anabranch:0.8.0 --build-arg BINARY=prebuilt DIR

# Compiles the binary.
ARG BUILD_IMAGE=rust:1.100-bookworm
# Supplies the shared libraries and the trusted certificates. Its C library must be as new as the binary's.
ARG BASE_IMAGE=buildpack-deps:bookworm-curl
# The stage that supplies the binary: compiled, prebuilt or archives.
ARG BINARY=compiled

FROM ${BUILD_IMAGE} AS compiled
RUN apt-get update && apt-get install --yes --no-install-recommends libclang-dev python3
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked --package anabranch-server \
    && install -D -m 644 -t /dist LICENSE NOTICE CHANGELOG.md README.md SECURITY.md \
    && cp -R docs /dist \
    && deploy/packages/licenses.py >/dist/THIRD-PARTY-LICENSES \
    && strip --strip-debug -o /dist/anabranch target/release/anabranch

FROM scratch AS prebuilt
# The patterns let DIR hold only the binary.
COPY anabranch *LICENSE* NOTICE* /dist/

# For `cargo xtask release assemble`, whose context has an unpacked archive for each architecture.
FROM scratch AS archives
ARG TARGETARCH
COPY ${TARGETARCH}/anabranch ${TARGETARCH}/*LICENSE* ${TARGETARCH}/NOTICE ${TARGETARCH}/*.md /dist/
COPY ${TARGETARCH}/docs /dist/docs/

FROM ${BINARY} AS binary

# Collects the files of the final image. `--version` fails the build if the base lacks a library.
FROM ${BASE_IMAGE} AS files
COPY --from=binary /dist/ /out/usr/share/doc/anabranch/
RUN set -eu; \
    mkdir -p /out/usr/local/bin; \
    mv /out/usr/share/doc/anabranch/anabranch /out/usr/local/bin/; \
    /out/usr/local/bin/anabranch --version; \
    for file in $(ldd /out/usr/local/bin/anabranch | grep -o '/[^ ]*') /etc/ssl/certs/ca-certificates.crt; do \
        mkdir -p "/out${file%/*}"; \
        cp -L "$file" "/out$file"; \
    done; \
    for file in /usr/share/doc/libc6/copyright /usr/share/doc/libstdc++6/copyright \
        /usr/share/doc/ca-certificates/copyright /usr/share/common-licenses/*; do \
        if [ -f "$file" ]; then mkdir -p "/out${file%/*}"; cp -L "$file" "/out$file"; fi; \
    done; \
    mkdir -p /out/tmp /out/var/lib/anabranch; \
    chmod 1777 /out/tmp; \
    chown 65532:65532 /out/var/lib/anabranch

FROM scratch AS runtime
COPY --from=files /out/ /
LABEL org.opencontainers.image.title="Anabranch" \
    org.opencontainers.image.description="Kinesis-compatible stream broker" \
    org.opencontainers.image.version="0.8.0" \
    org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/bin
USER 65532:65532
WORKDIR /var/lib/anabranch
VOLUME /var/lib/anabranch
EXPOSE 4567 4568 4569
ENTRYPOINT ["anabranch"]
CMD ["server"]
