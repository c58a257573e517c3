// Package plugins stores the source of the plugins that an operator has added, and links it into the controller's source.
//
// The installation's file of plugins is authoritative, and is part of every backup. Mesh's repository is derived from it and
// from a release, whenever either changes. The mesh then builds the controller like any module, with the usual provenance.
//
// A plugin's go.mod loses its requirements to the controller's, where the higher version of each wins. The go command then
// needs only the modules that provide packages, which a release carries. With a workspace, or with `go mod tidy`, it would
// load the whole module graph, which an air-gapped mesh lacks.
//
// The generated code does not replace main.go, so a fork's own plugins remain.
package plugins
