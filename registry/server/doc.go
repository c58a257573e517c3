// Package server implements Mesh's embedded OCI registry. It wraps the Distribution library and its file
// system storage with TLS, scoped tokens and online garbage collection.
package server
