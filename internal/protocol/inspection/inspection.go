// Package inspection defines the job with which the controller has a builder read a project, and the names that both derive
// from it. The controller holds the mesh's keys, so it links this package and not the code that reads projects.
package inspection

import (
	"cmp"
	"path"
	"regexp"

	"github.com/mesh-control/mesh/schema"
)

// Request describes a project that is not in a local directory. One of Repository, Image and Compose is set.
type Request struct {
	schema.LaunchOptions
	Repository string                       `json:"repository,omitempty"`
	Ref        string                       `json:"ref,omitempty"`
	Credential *schema.RepositoryCredential `json:"credential,omitempty"`

	Image   string   `json:"image,omitempty"`
	Ports   []string `json:"ports,omitempty"`   // that the image exposes
	Volumes []string `json:"volumes,omitempty"` // that the image declares

	Compose string `json:"compose,omitempty"` // the text of a Compose file

	// Stored holds the files that an earlier launch generated for the same source, by name.
	Stored map[string]string `json:"stored,omitempty"`
}

// Result is the outcome of a [Request]. Either Proposal or Refusal is set.
type Result struct {
	Proposal *schema.Proposal    `json:"proposal,omitempty"`
	Refusal  *schema.LaunchError `json:"refusal,omitempty"`
	// BuildArgs lists the given variables that a build would read if they were plain.
	BuildArgs []string `json:"buildArgs,omitempty"`
}

// PastedOrigin is the origin of the snapshot of every pasted Compose file.
const PastedOrigin = "a pasted Compose file"

var imageVersion = regexp.MustCompile(`(:[^/@]*)?(@.*)?$`)

// Snapshot returns the module and the origin of the snapshot that holds the source. Both are empty for a repository. All tags of
// an image have one origin.
func (r Request) Snapshot() (module, origin string) {
	switch {
	case r.Image != "":
		repository := imageVersion.ReplaceAllString(r.Image, "")
		return cmp.Or(r.Name, ModuleName(path.Base(repository))), "the image " + repository
	case r.Compose != "":
		return r.Name, PastedOrigin
	}
	return "", ""
}
