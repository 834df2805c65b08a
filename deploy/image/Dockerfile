# The image for those who build with Docker: docker build --pull -f deploy/image/Dockerfile
# --build-arg VERSION=… -t seatkeeper:… . — "make image" builds the same without it.
# No program but the binary: it is static and has its web pages in it; its times are UTC. There
# are no CA certificates, because nodes trust the cluster's own CA only (tls.ca).
# The tag names no patch, so each build gets the current one.
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=devel
RUN CGO_ENABLED=0 go build -trimpath -tags hashicorpmetrics -ldflags "-s -w -X main.version=$VERSION" -o /out/usr/bin/seatkeeper ./cmd/seatkeeper \
 && mkdir -p /out/usr/share/doc/seatkeeper \
 && CGO_ENABLED=0 deploy/third-party.sh -tags hashicorpmetrics ./cmd/seatkeeper > /out/usr/share/doc/seatkeeper/copyright \
 && mkdir -p -m 0700 /out/var/lib/seatkeeper && mkdir -p /out/etc/seatkeeper && mkdir -m 1777 /out/tmp \
 && echo 'seatkeeper:x:65532:65532::/var/lib/seatkeeper:/sbin/nologin' > /out/etc/passwd \
 && echo 'seatkeeper:x:65532:' > /out/etc/group \
 && chown 65532:65532 /out/var/lib/seatkeeper

FROM scratch
COPY --from=build /out/ /
USER 65532:65532
EXPOSE 7800/tcp 7801/tcp 7802/tcp 7802/udp
VOLUME /var/lib/seatkeeper
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["/usr/bin/seatkeeper", "health", "--config", "/etc/seatkeeper/seatkeeper.yaml"]
ENTRYPOINT ["/usr/bin/seatkeeper"]
CMD ["server", "--config", "/etc/seatkeeper/seatkeeper.yaml"]
