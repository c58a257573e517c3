// Package source creates the Git repository from which a mesh builds Mesh's own modules.
//
// The controller, catalogue and builder are separate modules, so that they can be assigned and rolled back
// separately, but they share one Go module. The repository that the mesh watches is therefore assembled: it has a
// copy of each directory of modules/, and each Go bundle without a go.mod gets the root go.mod, go.sum and the
// packages that `go list -deps` names. A module is thus behind only when code that it links changes, and Mesh's own
// repository needs no vendored copies.
//
// Identical trees must produce identical binaries, so no version is compiled in. The declaration passes it as
// ${module.commit}.
package source
