# nfpm configuration for mesh-genesis-complete without Go. scripts/packages sets the variables and stages the files.
name: mesh-genesis-databases
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
priority: optional
maintainer: ${MAINTAINER}
description: |
  Optional database images of Mesh, for a release that has no URL
  Contains the images of Redis, MariaDB and the PostgreSQL cluster. A mesh with
  this package builds Go programs with the public image of Go.
homepage: https://github.com/mesh-control/mesh
license: Apache-2.0
depends: ["mesh-genesis (= ${VERSION})"]
conflicts: [mesh-genesis-complete]
replaces: ["mesh-genesis (<< ${VERSION})"] # earlier releases had these files in mesh-genesis
deb:
  compression: none # the files are compressed
contents:
  - { src: databases, dst: /usr/lib/mesh/carried, type: tree }
  - { src: packages/copyright, dst: /usr/share/doc/mesh-genesis-databases/copyright }
  - { src: changelog.gz, dst: /usr/share/doc/mesh-genesis-databases/changelog.gz }
