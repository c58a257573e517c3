// Package composefile converts a Compose project into a module, for `mesh module import`.
//
// Each key is either imported with Compose's meaning or named in a [Note]; keys.go lists the
// imported ones. [Import] fails instead of losing a service or persistent data.
//
// Files are loaded by compose-go, the library that Docker Compose uses. Because module.json
// is committed, the caller's environment is never read, and secrets and env files become
// secrets that an operator gives to the mesh.
package composefile
