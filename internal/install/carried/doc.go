// Package carried assembles container images from software installed on this machine, so that a mesh needs no
// public registry. The busybox, PostgreSQL, RabbitMQ, Redis, MariaDB and Python images come from Debian packages.
// The Go, Node and Rust images come from the toolchains on PATH. There are also images for BuildKit and Mesh's own
// registry.
//
// For a release, the images are assembled from a directory of unpacked packages instead, which may be for
// another architecture; see [System].
//
// Each image is cached as an OCI image layout, and reassembled when the machine's packages change. The images
// are reproducible: entries are sorted, times and owners are zero, and layers are uncompressed, so no
// compressor affects a digest.
//
// The images are named under local.mesh. They are not exact copies of the public images. For example, the
// PostgreSQL image runs no scripts from /docker-entrypoint-initdb.d. Only an offline mesh therefore uses them
// in place of public images.
package carried
