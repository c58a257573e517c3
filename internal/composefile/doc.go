// Package composefile converts a Docker Compose project into a module, for `mesh module import`.
//
// Supported Compose keys, listed in keys.go, keep their meaning. Every other key is reported in a [Note].
// [Import] fails if the conversion would lose a service or persistent data.
//
// Files are loaded by compose-go, the library that Docker Compose uses.
//
// The resulting module.json is committed to Git, so it must contain no secret values. The caller's
// environment is therefore never read. Compose secrets and env files become Mesh secrets, whose values an
// operator supplies. So does each uncommitted value in .env, unless it is clearly public; see classify.go.
package composefile
