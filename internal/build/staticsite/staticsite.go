// Package staticsite defines the layout of a static site's bundle, and serves it. Its program mesh-static is an artifact of
// the ingress module, so the mesh has it for every platform, and the builder only copies it into a site's image.
// Keep the package small: any change makes the sites behind.
package staticsite

import (
	"path"
	"strings"
)

// The contents of a site's image, relative to its root.
const (
	Program    = "mesh-static"
	Directory  = "site"
	ConfigFile = "site.json"
)

// Port is the port that the server listens on, unless the variable PORT is set.
const Port = 8080

// Config is the content of [ConfigFile]. Its names are relative to [Directory].
type Config struct {
	// Fallback is served for pages that match no file.
	Fallback string `json:"fallback,omitempty"`
	// Immutable lists the files whose names change with their content.
	Immutable []string `json:"immutable,omitempty"`
}

// IsPrivate reports whether a file must not be published: a dot file outside .well-known, an env file or a module.json.
func IsPrivate(name string) bool {
	return strings.Contains("/"+strings.TrimPrefix(name+"/", ".well-known/"), "/.") || path.Ext(name) == ".env" || path.Base(name) == "module.json"
}
