# SPDX-License-Identifier: Apache-2.0
# What .deb and .rpm hold. `go run ./packaging` fills in ${…}.
name: lateral
arch: ${LATERAL_ARCH}
platform: linux
version: ${LATERAL_VERSION}
section: net
priority: optional
maintainer: The Lateral maintainers <maintainers@lateral.invalid>
description: |
  Redis-compatible clustered cache without a central server
  Lateral runs a Redis server on each host, all with the same data. The hosts find
  each other by multicast or by address, and replicate over TCP. Lateral can also
  run an Apache JCS cluster from its cache.ccf.
license: Apache-2.0
umask: 0o022
contents:
  - {src: "${LATERAL_STAGE}/lateral", dst: /usr/bin/lateral, file_info: {mode: 0755}}
  - {src: "${LATERAL_STAGE}/lateral@.service", dst: "/lib/systemd/system/lateral@.service", packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral@.service", dst: "/usr/lib/systemd/system/lateral@.service", packager: rpm, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral@.socket", dst: "/lib/systemd/system/lateral@.socket", packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral@.socket", dst: "/usr/lib/systemd/system/lateral@.socket", packager: rpm, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.service", dst: /lib/systemd/system/lateral.service, packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.service", dst: /usr/lib/systemd/system/lateral.service, packager: rpm, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.socket", dst: /lib/systemd/system/lateral.socket, packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.socket", dst: /usr/lib/systemd/system/lateral.socket, packager: rpm, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/system-lateral.slice", dst: /lib/systemd/system/system-lateral.slice, packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/system-lateral.slice", dst: /usr/lib/systemd/system/system-lateral.slice, packager: rpm, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/flags", dst: /usr/share/lateral/flags, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/sysusers.conf", dst: /usr/lib/sysusers.d/lateral.conf, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/tmpfiles.conf", dst: /usr/lib/tmpfiles.d/lateral.conf, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.1.gz", dst: /usr/share/man/man1/lateral.1.gz, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.bash", dst: /usr/share/bash-completion/completions/lateral, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/_lateral", dst: /usr/share/zsh/vendor-completions/_lateral, packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/_lateral", dst: /usr/share/zsh/site-functions/_lateral, packager: rpm, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/lateral.fish", dst: /usr/share/fish/vendor_completions.d/lateral.fish, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/doc/", dst: /usr/share/doc/lateral, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/copyright", dst: /usr/share/doc/lateral/copyright, packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/changelog.gz", dst: /usr/share/doc/lateral/changelog.gz, packager: deb, file_info: {mode: 0644}}
  - {src: "${LATERAL_STAGE}/licenses", dst: /usr/share/licenses/lateral/LICENSES, type: license, packager: rpm, file_info: {mode: 0644}}
scripts:
  postinstall: ${LATERAL_STAGE}/postinst
  preremove: ${LATERAL_STAGE}/prerm
  postremove: ${LATERAL_STAGE}/postrm
rpm:
  buildhost: reproducible
