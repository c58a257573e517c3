// Package composefile converts a Docker Compose project into a module: once with [Import], or at every commit with [Expand].
//
// Supported Compose keys, listed in keys.go, keep their meaning. Every other key is reported in a [Note].
// A conversion fails if it would lose a service or persistent data, and for the keys in strict.go.
//
// Both use one loader. It resolves variables, "include" and "extends" itself, within a size limit; see flatten.go. compose-go,
// the library that Docker Compose uses, then merges and validates the result, and has no file to open.
//
// An imported module.json is committed to Git, so it must contain no secret values. The caller's
// environment is therefore never read. Compose secrets and env files become Mesh secrets, whose values an
// operator supplies. So does each uncommitted value in .env, unless it is clearly public; see classify.go.
//
// Expand runs on the control plane, on files that a stranger may have written. It reads only a [Tree]. A variable that a
// container reads at run time becomes a reference to the module's config; see interpolate.go.
//
// The package's tests run ten projects under Compose and on a Mesh host, and compare the containers' environment,
// mounts, user, aliases and output. MESH_TEST_COMPOSE selects another Compose program.
//
// docs/reference/compose.md lists what each key becomes, and the differences from Compose.
package composefile
