// Package state is the extension that exports the mesh's configuration as a mesh.json, and applies a
// mesh.json to the mesh.
//
// The file holds only operator decisions, such as watched repositories, assignments, placements and policies.
// Credentials, previews, automatically added dependencies and modules installed by genesis are not listed, and
// their absence from the file does not remove them.
//
// Planning applies the file in a savepoint and rolls it back, so it fails for the same reasons that a real apply
// would. Applying runs in one transaction and requires the plan to be unchanged, which a hash of the changes proves.
// It pushes nothing, so affected nodes need a push afterwards.
//
// An operator can select a watched repository as the source of mesh.json. A commit to that repository is reported as
// a difference and takes effect only when an operator applies it: like a push, that is an operator's decision. Only
// one repository's file counts, or write access to any module would allow assigning anything to any node.
//
// # Design
//
//   - Dependencies are derived, and the installer's assignments have machine-specific ports, so neither is exported
//     or pruned unless a document names it. Placements are exported without their nodes. Rollback pins and
//     reservations without replicas are temporary and left out.
//   - Overrides are compared by their effect on each replica, because several documents can describe the same
//     replicas.
//   - The managed lists, such as config and roles, are written by calling their own API methods within the apply's
//     transaction. Their permissions, checks and audit records are therefore those of the commands.
//   - Each apply records what its file stated. That shows which entries a command has changed since, and ties a secret value to its
//     ciphertext, so that comparing them needs no key.
//   - A file removes only the entries that it has stated and no other file states, so several files can share a mesh.
package state
