# Contains the release binary, with no shell or libraries. Runs as a numeric user.
#   tools/release.sh && docker build --tag lifeboat --file deploy/docker/Dockerfile dist
#   docker run --read-only --tmpfs /tmp lifeboat --version
#
# The spool is in TMPDIR: mount a volume as large as the largest database. A local repository also needs a volume;
# both must be writable by user 65532.
FROM debian:bookworm-slim AS certificates
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates

FROM scratch
ARG TARGETARCH=amd64
# CA certificates for public cloud storage. For a private CA, add ca=FILE to the repository URL.
COPY --from=certificates /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY lifeboat-*-linux-${TARGETARCH} /lifeboat
USER 65532:65532
ENTRYPOINT ["/lifeboat"]
CMD ["serve", "--config", "/etc/lifeboat/lifeboat.yaml"]
