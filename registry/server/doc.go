// Package server implements Mesh's embedded OCI registry. It wraps the Distribution library with TLS,
// scoped tokens and online garbage collection, and stores its data in a directory or an S3 bucket.
package server
