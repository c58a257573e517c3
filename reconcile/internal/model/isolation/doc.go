// Package isolation decides what the modules of an environment may use. Anyone who can push to the environment's
// branch writes those modules, so every field is refused unless this package lists it. That includes a new field
// until someone classifies it, and a test asks for that.
//
// Permissions are checked twice. A refused build never becomes current, because even a held-back manifest can add
// dependencies and book devices. Composition checks again, after settings are expanded and permissions may have been
// revoked.
//
// Composed resources are parsed as the host would parse them. Otherwise a branch could make the host refuse
// production's declarations.
package isolation
