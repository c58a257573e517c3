# nfpm configuration for the CLI. scripts/packages sets the variables and stages the files.
name: mesh
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: ${MAINTAINER}
description: |
  Command-line client for Mesh, a GitOps reconciler for machines
  Inspects, builds and deploys the modules that run in a mesh. It only needs
  HTTPS access to the controller.
homepage: https://github.com/mesh-control/mesh
license: Apache-2.0
suggests: [mesh-host]
contents:
  - { src: mesh/mesh, dst: /usr/bin/mesh, file_info: { mode: 0755 } }
  - { src: mesh/mesh-restic, dst: /usr/bin/mesh-restic, file_info: { mode: 0755 } }
  - { src: mesh/LICENSE.restic, dst: /usr/share/doc/mesh/LICENSE.restic }
  - { src: completions/mesh.bash, dst: /usr/share/bash-completion/completions/mesh }
  - { src: completions/mesh.zsh, dst: /usr/share/zsh/vendor-completions/_mesh }
  - { src: completions/mesh.fish, dst: /usr/share/fish/vendor_completions.d/mesh.fish }
  - { src: man/mesh/*.gz, dst: /usr/share/man/man1/ }
  - { src: packages/copyright, dst: /usr/share/doc/mesh/copyright }
  - { src: changelog.gz, dst: /usr/share/doc/mesh/changelog.gz }
