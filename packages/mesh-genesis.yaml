# nfpm configuration for the installer. scripts/packages sets the variables and stages the files.
name: mesh-genesis
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: ${MAINTAINER}
description: |
  Installer for Mesh, a GitOps reconciler for machines
  Installs, upgrades and restores a mesh on its first machine. It contains
  Mesh's source and programs, and the images of BuildKit, PostgreSQL and
  RabbitMQ, so it needs no checkout, compiler or registry. Installing the
  package starts nothing.
homepage: https://github.com/mesh-control/mesh
license: Apache-2.0
depends: ["mesh (= ${VERSION})", ca-certificates]
recommends: [docker.io | docker-ce | podman, runc | crun | containerd.io, sqlite3]
suggests: [mesh-genesis-complete]
scripts:
  preremove: packages/mesh-genesis.prerm
deb:
  compression: zstd
contents:
  # mesh-genesis finds the other programs and carried/ next to its executable.
  - { src: mesh/mesh-genesis, dst: /usr/lib/mesh/mesh-genesis, file_info: { mode: 0755 } }
  - { src: mesh/mesh-host, dst: /usr/lib/mesh/mesh-host, file_info: { mode: 0755 } }
  - { src: mesh/mesh-registry, dst: /usr/lib/mesh/mesh-registry, file_info: { mode: 0755 } }
  - { src: mesh/carried, dst: /usr/lib/mesh/carried, type: tree }
  - { src: ../../bin/mesh, dst: /usr/lib/mesh/mesh, type: symlink }
  - { src: ../lib/mesh/mesh-genesis, dst: /usr/bin/mesh-genesis, type: symlink }
  - { src: completions/mesh-genesis.bash, dst: /usr/share/bash-completion/completions/mesh-genesis }
  - { src: completions/mesh-genesis.zsh, dst: /usr/share/zsh/vendor-completions/_mesh-genesis }
  - { src: completions/mesh-genesis.fish, dst: /usr/share/fish/vendor_completions.d/mesh-genesis.fish }
  - { src: man/mesh-genesis/*.gz, dst: /usr/share/man/man1/ }
  - { src: packages/copyright, dst: /usr/share/doc/mesh-genesis/copyright }
  - { src: changelog.gz, dst: /usr/share/doc/mesh-genesis/changelog.gz }
