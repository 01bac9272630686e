# Defines the .deb and .rpm. .ci/dist sets the variables; ROOT holds the contents of the archive.
name: redlatch
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: admin
maintainer: The redlatch maintainers
homepage: https://github.com/redlatch/redlatch
license: Apache-2.0
description: |
  distributed locks for jobs and scripts
  redlatch runs a command while holding a lock in Redis, PostgreSQL, MySQL, etcd,
  ZooKeeper or local files, so that only one host or process runs it at a time.

scripts:
  postinstall: packaging/postinstall.sh

contents:
  - src: ${ROOT}/redlatch
    dst: /usr/bin/redlatch
    expand: true
  - src: ${ROOT}/man/*
    dst: /usr/share/man/man1/
    expand: true
  - src: ${ROOT}/completions/redlatch.bash
    dst: /usr/share/bash-completion/completions/redlatch
    expand: true
  - src: ${ROOT}/completions/redlatch.fish
    dst: /usr/share/fish/vendor_completions.d/redlatch.fish
    expand: true
  - src: ${ROOT}/completions/redlatch.zsh
    dst: /usr/share/zsh/vendor-completions/_redlatch
    expand: true
    packager: deb
  - src: ${ROOT}/completions/redlatch.zsh
    dst: /usr/share/zsh/site-functions/_redlatch
    expand: true
    packager: rpm
  - src: LICENSE
    dst: /usr/share/doc/redlatch/copyright
    packager: deb
  - src: LICENSE
    dst: /usr/share/licenses/redlatch/LICENSE
    packager: rpm
  - src: ${ROOT}/THIRD_PARTY_LICENSES
    dst: /usr/share/doc/redlatch/THIRD_PARTY_LICENSES
    expand: true
    packager: deb
  - src: ${ROOT}/THIRD_PARTY_LICENSES
    dst: /usr/share/licenses/redlatch/THIRD_PARTY_LICENSES
    expand: true
    packager: rpm
  - src: packaging/tmpfiles.conf
    dst: /usr/lib/tmpfiles.d/redlatch.conf
  - src: packaging/alerts.yml
    dst: /usr/share/redlatch/alerts.yml
  - src: packaging/nightly-report.service
    dst: /usr/share/doc/redlatch/examples/nightly-report.service
  - src: packaging/nightly-report.timer
    dst: /usr/share/doc/redlatch/examples/nightly-report.timer

rpm:
  buildhost: localhost
