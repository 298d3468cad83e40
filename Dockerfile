# Builds the image from source:  docker build -t quire .
# A release's image has the same settings, but tools/image writes it, so that it is reproducible.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
RUN CGO_ENABLED=0 GOARCH=$TARGETARCH go build -trimpath -ldflags='-s -w' -o /out/usr/bin/quire ./cmd/quire
RUN install -d -m 0700 -o 65532 -g 65532 /out/data && install -d -m 1777 /out/tmp && \
    install -D -m 0644 -t /out/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt && \
    install -D -m 0644 -t /out/usr/share/doc/quire LICENSE NOTICE && \
    echo 'quire:x:65532:65532::/data:/sbin/nologin' >/out/etc/passwd && echo 'quire:x:65532:' >/out/etc/group

FROM scratch
COPY --from=build /out/ /
LABEL org.opencontainers.image.title="Quire" org.opencontainers.image.licenses="Apache-2.0"
USER 65532:65532
# These addresses are not loopback, so the broker requires TLS and authentication.
ENV PATH=/usr/bin QUIRE_DATA=/data QUIRE_LISTEN=0.0.0.0:4600 QUIRE_PEER=0.0.0.0:4601 QUIRE_HTTP=0.0.0.0:4680
WORKDIR /data
VOLUME /data
EXPOSE 4600/tcp 4601/tcp 4680/tcp
HEALTHCHECK --interval=10s --start-period=1m CMD ["/usr/bin/quire","health"]
ENTRYPOINT ["/usr/bin/quire"]
CMD ["serve"]
