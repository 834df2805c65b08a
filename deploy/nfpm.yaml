# Defines the Debian and RPM packages that "make packages" builds. The Makefile sets VERSION and ARCH.
name: seatkeeper
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: Seatkeeper maintainers <maintainers@seatkeeper.example>
description: |
  Highly available floating license server.
  Seatkeeper replicates its state across three or five nodes, so a seat is never issued
  twice and never leaked when a client, a node or the network fails. This package contains
  the server, the command line and FlexNet-compatible tools such as lmstat.
homepage: https://github.com/seatkeeper/seatkeeper
# The preinstall script creates the service accounts with groupadd and useradd.
overrides:
  rpm: {depends: [/usr/sbin/useradd]}
deb:
  predepends: [passwd]
# File modes are explicit, because the modes in a Git checkout depend on the user's umask.
contents:
  - src: bin/packages/${ARCH}/seatkeeper
    dst: /usr/bin/seatkeeper
    expand: true
    file_info: {mode: 0755}
  - src: deploy/systemd/seatkeeper.service
    dst: /usr/lib/systemd/system/seatkeeper.service
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-agent.service
    dst: /usr/lib/systemd/system/seatkeeper-agent.service
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-agent.user.service
    dst: /usr/lib/systemd/user/seatkeeper-agent.service
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-mirror@.service
    dst: /usr/lib/systemd/system/seatkeeper-mirror@.service
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-extend@.service
    dst: /usr/lib/systemd/system/seatkeeper-extend@.service
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-extend@.timer
    dst: /usr/lib/systemd/system/seatkeeper-extend@.timer
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-slurm-sync.service
    dst: /usr/lib/systemd/system/seatkeeper-slurm-sync.service
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper-slurm-sync.timer
    dst: /usr/lib/systemd/system/seatkeeper-slurm-sync.timer
    file_info: {mode: 0644}
  - src: deploy/systemd/seatkeeper.sysusers
    dst: /usr/lib/sysusers.d/seatkeeper.conf
    file_info: {mode: 0644}
  - dst: /etc/seatkeeper
    type: dir
    file_info: {mode: 0750, group: seatkeeper}
  - {dst: /usr/lib/seatkeeper, type: dir}
  - {dst: /usr/lib/seatkeeper/bin, type: dir}
  - {dst: /usr/share/doc/seatkeeper/examples, type: dir}
  # Put this directory first in PATH for scripts that call FlexNet's tools.
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmutil, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmstat, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmborrow, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmcksum, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmdiag, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmdown, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmhostid, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmremove, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmreread, type: symlink}
  - {src: /usr/bin/seatkeeper, dst: /usr/lib/seatkeeper/bin/lmver, type: symlink}
  - src: bin/packages/completion/seatkeeper.bash
    dst: /usr/share/bash-completion/completions/seatkeeper
    file_info: {mode: 0644}
  - src: bin/packages/completion/_seatkeeper
    dst: /usr/share/zsh/vendor-completions/_seatkeeper
    packager: deb
    file_info: {mode: 0644}
  - src: bin/packages/completion/_seatkeeper
    dst: /usr/share/zsh/site-functions/_seatkeeper
    packager: rpm
    file_info: {mode: 0644}
  - src: bin/packages/completion/seatkeeper.fish
    dst: /usr/share/fish/vendor_completions.d/seatkeeper.fish
    file_info: {mode: 0644}
  - src: bin/packages/man/*.1.gz
    dst: /usr/share/man/man1/
    file_info: {mode: 0644}
  - {src: deploy/prometheus/rules.yml, dst: /usr/share/doc/seatkeeper/prometheus-rules.yml, file_info: {mode: 0644}}
  - {src: deploy/grafana/seatkeeper.json, dst: /usr/share/doc/seatkeeper/grafana.json, file_info: {mode: 0644}}
  - {src: bin/third-party.txt, dst: /usr/share/doc/seatkeeper/copyright, file_info: {mode: 0644}}
  # The whole manual, as deploy/stage-manual.sh prepares it.
  - {src: bin/packages/manual, dst: /usr/share/doc/seatkeeper, type: tree}
  - {src: deploy/examples/client.sh, dst: /usr/share/doc/seatkeeper/examples/client.sh, file_info: {mode: 0755}}
  - {src: deploy/examples/client.py, dst: /usr/share/doc/seatkeeper/examples/client.py, file_info: {mode: 0755}}
  - {src: deploy/examples/logrotate.conf, dst: /usr/share/doc/seatkeeper/examples/logrotate.conf, file_info: {mode: 0644}}
  - {src: deploy/examples/sidecar.yaml, dst: /usr/share/doc/seatkeeper/examples/sidecar.yaml, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/seatkeeper/examples/load-balancers, type: dir}
  - {src: deploy/load-balancers/*, dst: /usr/share/doc/seatkeeper/examples/load-balancers/, file_info: {mode: 0644}}
  # Job schedulers and mirrors run these scripts in place. They are not in /usr/share/doc, because minimal systems omit that directory.
  - {dst: /usr/share/seatkeeper, type: dir}
  - {src: deploy/examples/jobs.sh, dst: /usr/share/seatkeeper/jobs.sh, file_info: {mode: 0644}}
  - {dst: /usr/share/seatkeeper/slurm, type: dir}
  - {src: deploy/examples/slurm/*, dst: /usr/share/seatkeeper/slurm/, file_info: {mode: 0755}}
  - {dst: /usr/share/seatkeeper/pbs, type: dir}
  - {src: deploy/examples/pbs/*, dst: /usr/share/seatkeeper/pbs/, file_info: {mode: 0755}}
  - {dst: /usr/share/seatkeeper/lsf, type: dir}
  - {src: deploy/examples/lsf/*, dst: /usr/share/seatkeeper/lsf/, file_info: {mode: 0755}}
  - {dst: /usr/share/seatkeeper/gridengine, type: dir}
  - {src: deploy/examples/gridengine/*, dst: /usr/share/seatkeeper/gridengine/, file_info: {mode: 0755}}
  - {dst: /usr/share/seatkeeper/mirror, type: dir}
  - {src: deploy/examples/mirror/*, dst: /usr/share/seatkeeper/mirror/, file_info: {mode: 0755}}
  - {dst: /usr/share/seatkeeper/ci, type: dir}
  - {src: deploy/examples/ci/*, dst: /usr/share/seatkeeper/ci/, file_info: {mode: 0644}}
scripts:
  preinstall: deploy/systemd/preinstall.sh
  postinstall: deploy/systemd/postinstall.sh
  preremove: deploy/systemd/preremove.sh
  postremove: deploy/systemd/postremove.sh
