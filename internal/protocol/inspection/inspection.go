// Package inspection defines the job with which the controller has a builder read a project, and the names that both derive
// from it. The controller holds the mesh's keys, so it links this package and not the code that reads projects.
package inspection

import (
	"cmp"
	"path"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Request describes a project that is not in a local directory. One of Repository, Image and Compose is set.
type Request struct {
	schema.LaunchOptions
	Repository string                       `json:"repository,omitempty"`
	Ref        string                       `json:"ref,omitempty"`
	Credential *schema.RepositoryCredential `json:"credential,omitempty"`
	// BuildLimits gives the repository the size and network limits of a build, instead of the stricter default.
	BuildLimits bool `json:"buildLimits,omitempty"`

	Image   string   `json:"image,omitempty"`
	Ports   []string `json:"ports,omitempty"`   // that the image exposes
	Volumes []string `json:"volumes,omitempty"` // that the image declares

	Compose string `json:"compose,omitempty"` // the text of a Compose file

	Toolchain string `json:"toolchain,omitempty"` // a language, in a request without a project

	// Stored holds the files that an earlier launch generated for the same source, by name.
	Stored map[string]string `json:"stored,omitempty"`
	// Protected lists the stored protections, if the options can add a route.
	Protected []ProtectedPages `json:"protected,omitempty"`
}

// ProtectedPages identifies the pages for which the mesh stores a password, a list of addresses or a sign-in.
type ProtectedPages struct {
	Module string `json:"module"`
	Host   string `json:"host,omitempty"` // empty for all
	Path   string `json:"path,omitempty"` // includes the paths below it
}

// Result is the outcome of a [Request]. One of Proposal, Refusal and Toolchain is set.
type Result struct {
	Proposal *schema.Proposal    `json:"proposal,omitempty"`
	Refusal  *schema.LaunchError `json:"refusal,omitempty"`
	// BuildArgs lists the given variables that a build would read if they were plain.
	BuildArgs []string `json:"buildArgs,omitempty"`
	// Toolchain is the version of the builder's own toolchain, or "" if it uses the official images.
	Toolchain *string `json:"toolchain,omitempty"`
}

// PastedOrigin is the origin of the snapshot of every pasted Compose file.
const PastedOrigin = "a pasted Compose file"

var imageVersion = regexp.MustCompile(`(:[^/@]*)?(@.*)?$`)

// TaggedImage adds the tag latest to a name that has neither a tag nor a digest, as docker pull does. The mesh's own images have another default.
func TaggedImage(name string) string {
	if name == "" || imageVersion.FindString(name) != "" || strings.HasPrefix(name, schema.RegistryName+"/") {
		return name
	}
	return name + ":latest"
}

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

// Follow switches the request to the address and ref under which the mesh watches its repository.
func (r *Request) Follow(address, ref string) error {
	switch {
	case r.Ref != "" && r.Ref != ref:
		return &schema.LaunchError{Usage: true, Option: schema.OptionRef, Message: address + " is watched at another ref", Hints: []string{
			"to switch it: mesh repo add " + address + " --ref " + r.Ref, "to run both, add --env NAME to that command",
		}}
	case r.Credential != nil && strings.HasPrefix(address, "http://") && !strings.HasPrefix(r.Repository, "http://"):
		return &schema.LaunchError{
			Usage: true, Option: schema.OptionCredential, Message: "the repository is watched as " + address + ", so the credential would be sent unencrypted",
		}
	}
	r.Repository, r.Ref = address, ref
	return nil
}
