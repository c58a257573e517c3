// Package server implements Mesh's embedded OCI registry. It wraps the Distribution library with TLS,
// scoped tokens and online garbage collection, and stores its data in a directory or an S3 bucket.
//
// The stock registry:2.8 image accepts neither Ed25519 keys nor repository patterns such as modules/*, so every new
// module would need new tokens on every node. An authenticating proxy would add a second program.
//
// The registry's health check requests /v2/ and accepts 200 or 401. A TCP check would pass for a frozen process,
// because the kernel and the engine's proxy still accept connections.
//
// docs/design/failover.md explains how several registries share a bucket.
package server
