package api

import "time"

// Registry is an OCI registry that can store build artifacts. A mesh uses one registry at a time.
type Registry struct {
	Name string `json:"name"`           // "module@node", such as registry@n1, or "foundation" for the installer's registry
	Node string `json:"node,omitempty"` // the node that runs the registry; empty for the registry that the installer set up
	URL  string `json:"url"`
	// Fingerprint pins the registry's certificate. During rotation it holds several values separated by
	// spaces.
	Fingerprint string `json:"fingerprint"`
	InUse       bool   `json:"inUse"` // the mesh uses this registry
	// Told lists the nodes whose last applied declaration tells them to use this registry.
	Told []string      `json:"told,omitempty"`
	Copy *RegistryCopy `json:"copy,omitempty"` // most recent copy into this registry
}

// RegistryCopy is the progress of copying one registry's contents to another.
type RegistryCopy struct {
	From      string    `json:"from"` // the source registry
	Use       bool      `json:"use"`  // whether the mesh switches to the destination registry after the copy
	State     string    `json:"state"`
	Done      int       `json:"done"`               // manifests copied
	Total     int       `json:"total"`              // manifests to copy
	Bytes     int64     `json:"bytes"`              // bytes transferred
	Message   string    `json:"message,omitempty"`  // in state "waiting", what stopped the copy; the controller will retry it
	Asked     time.Time `json:"asked"`              // when the copy was requested
	Completed time.Time `json:"completed,omitzero"` // when the destination was last fully in sync
	// Missing lists content that could not be copied because it is no longer in the source registry.
	Missing []string `json:"missing,omitempty"`
}

// States of a [RegistryCopy].
const (
	CopyCopying = "copying"
	CopyWaiting = "waiting"
	CopyDone    = "done"
)

// RegistryListOut lists the mesh's registries, starting with the foundation registry.
type RegistryListOut struct {
	Registries []Registry `json:"registries"`
}

// RegistryCopyIn requests a copy of the active registry's contents to another registry.
type RegistryCopyIn struct {
	To string `json:"to"` // node that runs the destination registry, or "foundation" for the one that the installer started
	// Use, if true, switches the mesh to the destination registry once the copy is complete.
	Use bool `json:"use,omitempty"`
	// Lost, if true, means that the current registry cannot be recovered, so the mesh switches to the
	// destination without copying.
	Lost bool `json:"lost,omitempty"`
}
