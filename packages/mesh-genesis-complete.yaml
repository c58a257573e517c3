# nfpm configuration for the files that mesh-genesis omits. scripts/packages sets the variables and stages the files.
name: mesh-genesis-complete
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: ${MAINTAINER}
description: |
  Optional images and Go toolchain of Mesh, for air-gapped machines
  Contains Go, Mesh's Go modules, and the images of Redis, MariaDB and the
  PostgreSQL cluster. Without this package, a mesh downloads each of them from
  the release when a build first needs it.
homepage: https://github.com/mesh-control/mesh
license: Apache-2.0
depends: ["mesh-genesis (= ${VERSION})"]
replaces: ["mesh-genesis (<< ${VERSION})"] # earlier releases had these files in mesh-genesis
deb:
  compression: none # the files are compressed
contents:
  - { src: optional, dst: /usr/lib/mesh/carried, type: tree }
  - { src: packages/copyright, dst: /usr/share/doc/mesh-genesis-complete/copyright }
  - { src: changelog.gz, dst: /usr/share/doc/mesh-genesis-complete/changelog.gz }
