# Builds the container image with Docker. "make image" builds the same image without Docker.
#   docker build --pull -f deploy/image/Dockerfile --build-arg VERSION=… -t seatkeeper:… .
# The image contains no program except the static binary, which embeds the dashboard and uses UTC.
# The public CA certificates are for webhooks and SSO. Between nodes, only the cluster's own CA (tls.ca) is trusted.
# Whichever patch release the golang image has, the build downloads and uses the one that go.mod pins.
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=devel
RUN export GOTOOLCHAIN="$(sed -n 's/^toolchain //p' go.mod)" \
 && CGO_ENABLED=0 go build -trimpath -tags hashicorpmetrics -ldflags "-s -w -X main.version=$VERSION" -o /out/usr/bin/seatkeeper ./cmd/seatkeeper \
 && mkdir -p /out/usr/share/doc/seatkeeper \
 && CGO_ENABLED=0 deploy/third-party.sh -tags hashicorpmetrics ./cmd/seatkeeper > /out/usr/share/doc/seatkeeper/copyright \
 && mkdir -p -m 0700 /out/var/lib/seatkeeper && mkdir -p /out/etc/seatkeeper && mkdir -m 1777 /out/tmp \
 && echo 'seatkeeper:x:65532:65532::/var/lib/seatkeeper:/sbin/nologin' > /out/etc/passwd \
 && echo 'seatkeeper:x:65532:' > /out/etc/group \
 && chown 65532:65532 /out/var/lib/seatkeeper

FROM scratch
COPY --from=build /out/ /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
USER 65532:65532
EXPOSE 7800/tcp 7801/tcp 7802/tcp 7802/udp
VOLUME /var/lib/seatkeeper
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["/usr/bin/seatkeeper", "health", "--config", "/etc/seatkeeper/seatkeeper.yaml"]
ENTRYPOINT ["/usr/bin/seatkeeper"]
CMD ["server", "--config", "/etc/seatkeeper/seatkeeper.yaml"]
