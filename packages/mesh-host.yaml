# nfpm configuration for the node agent. scripts/packages sets the variables and stages the files.
name: mesh-host
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: ${MAINTAINER}
description: |
  Node agent for Mesh, a GitOps reconciler for machines
  Applies the signed declarations that a Mesh controller sends to this machine
  and reports its status. It starts once the machine has joined a mesh with the
  command that "mesh node invite" prints.
homepage: https://github.com/mesh-control/mesh
license: Apache-2.0
recommends: [docker.io | docker-ce | podman, sqlite3]
contents:
  - { src: mesh/mesh-host, dst: /usr/bin/mesh-host, file_info: { mode: 0755 } }
  - { src: mesh/mesh-restic, dst: /usr/lib/mesh-host/mesh-restic, file_info: { mode: 0755 } }
  - { src: mesh/LICENSE.restic, dst: /usr/share/doc/mesh-host/LICENSE.restic }
  - { src: packages/mesh-host.service, dst: /usr/lib/systemd/system/mesh-host.service }
  - { src: completions/mesh-host.bash, dst: /usr/share/bash-completion/completions/mesh-host }
  - { src: completions/mesh-host.zsh, dst: /usr/share/zsh/vendor-completions/_mesh-host }
  - { src: completions/mesh-host.fish, dst: /usr/share/fish/vendor_completions.d/mesh-host.fish }
  - { src: man/mesh-host/*.gz, dst: /usr/share/man/man1/ }
  - { src: packages/copyright, dst: /usr/share/doc/mesh-host/copyright }
  - { src: changelog.gz, dst: /usr/share/doc/mesh-host/changelog.gz }
scripts:
  postinstall: packages/mesh-host.postinst
  preremove: packages/mesh-host.prerm
  postremove: packages/mesh-host.postrm
