# Compiles the Linux binary of `cargo xtask release build`. AlmaLinux 8 has glibc 2.28, and its GCC toolset links the
# newer parts of the C++ library statically.
FROM rust:1.100-slim-bookworm AS toolchain
RUN rustup component add llvm-tools

FROM almalinux:8 AS compiled
RUN dnf install --assumeyes clang-devel diffutils findutils gcc-toolset-14-gcc-c++ make
COPY --from=toolchain /usr/local/cargo /usr/local/cargo
COPY --from=toolchain /usr/local/rustup /usr/local/rustup
ENV CARGO_HOME=/usr/local/cargo RUSTUP_HOME=/usr/local/rustup PATH=/usr/local/cargo/bin:$PATH
WORKDIR /src
COPY . .
RUN . /opt/rh/gcc-toolset-14/enable && deploy/packages/compile /out

FROM scratch
COPY --from=compiled /out/anabranch /
