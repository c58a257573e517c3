// Package carried assembles images from what a machine has installed, so that a mesh needs no public
// registry: busybox, PostgreSQL, RabbitMQ and Python from Debian's packages, the Go, Node and Rust on PATH,
// BuildKit, and the mesh's own registry.
//
// Each is written as an OCI image layout into a cache directory, once for each state of the machine's
// packages. The same files give the same image: entries are sorted, times and owners are zero, and layers
// are plain tar, so no compressor affects a digest.
//
// The images get names under local.mesh. Only an offline mesh uses them in place of public images, because
// they differ: the PostgreSQL one, for example, runs no scripts from /docker-entrypoint-initdb.d.
package carried
