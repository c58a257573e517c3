package schema

// Media types for storing a module's [Manifest] in a registry as an OCI artifact. MediaTypeManifest is the
// artifactType, and MediaTypeConfig is the type of the config blob. The digest of the artifact's OCI manifest
// identifies the module version.
const (
	MediaTypeManifest = "application/vnd.mesh.module.v1+json"
	MediaTypeConfig   = "application/vnd.mesh.manifest.v1+json"
	MediaTypeTar      = "application/vnd.oci.image.layer.v1.tar"
)

// RegistryName is the placeholder host name used in all references to the mesh's registry. Hosts and builders
// replace it with the address from their `artifact-store` configuration.
const RegistryName = "registry.mesh"

// Manifest is the output of a build: the module.json with every artifact resolved to a digest. It contains no
// timestamps, host names or builder names, so its digest does not depend on when or where it was built.
type Manifest struct {
	Schema       int                  `json:"schema"` // version of the document format; see [Version]
	Module       string               `json:"module"`
	Description  string               `json:"description,omitempty"`
	Provides     []Provision          `json:"provides,omitempty"`
	Requires     []Requirement        `json:"requires,omitempty"`
	Claims       []Claim              `json:"claims,omitempty"`
	Capabilities []string             `json:"capabilities,omitempty"`
	Settings     map[string]Setting   `json:"settings,omitempty"`
	Resources    []Resource           `json:"resources,omitempty"`
	Secrets      map[string]string    `json:"secrets,omitempty"`
	OwnSecrets   map[string]OwnSecret `json:"own-secrets,omitempty"`
	Inputs       []string             `json:"inputs,omitempty"`
	Compose      *BuiltCompose        `json:"compose,omitempty"`
	URL          string               `json:"url,omitempty"` // the module's address, if a build argument had it
	Source       Source               `json:"source"`
	Artifacts    map[string]Built     `json:"artifacts,omitempty"`
	Recipe       string               `json:"recipe"` // sha256:<hex> of the build inputs other than the source

	Profiles map[string]BuiltProfile `json:"profiles,omitempty"`

	BuildVariables []string `json:"build-variables,omitzero"`
	// Procfile is from module.json. Resources already has its commands.
	Procfile *Procfile `json:"procfile,omitempty"`
	// RestorePoints is from module.json.
	RestorePoints string `json:"restore-points,omitempty"`
	// Soak is from module.json.
	Soak *int `json:"soak,omitempty"`
	// VariableIDs holds the [BuildVariable.ID] of each variable that the build got.
	VariableIDs map[string]string `json:"variableIds,omitempty"`
}

// Source identifies the git repository, directory and commit that a manifest was built from.
type Source struct {
	Repository string `json:"repository"` // the URL that the catalogue watches, even if the builder cloned from a different URL
	Path       string `json:"path"`       // the module's directory; "" is the repository root
	Ref        string `json:"ref"`        // full git ref name, such as refs/heads/main
	Commit     string `json:"commit"`     // git commit hash, 40 hex digits
	Tree       string `json:"tree"`       // git tree hash of the module's directory, 40 hex digits
	// Environment is the environment that the module was built for, if any.
	Environment string `json:"environment,omitempty"`
}

// Built describes a built artifact.
type Built struct {
	Kind      string   `json:"kind"`
	Digest    string   `json:"digest"` // sha256:<hex> of the artifact's blob or, for an image, of its OCI manifest or index
	Size      int64    `json:"size"`   // size in bytes of the artifact's blob or, for an image, of its OCI manifest
	MediaType string   `json:"mediaType"`
	Platforms []string `json:"platforms,omitempty"`
	// Language of a bundle, and the version of the toolchain it was compiled with.
	Language  string `json:"language,omitempty"`
	Toolchain string `json:"toolchain,omitempty"`
	// Server is the digest of the web server in a static site's image. Such a site has a Language only if a script built it.
	Server string `json:"server,omitempty"`
	// Image is the digest of the image created from a bundle, if a container uses the bundle.
	Image    string         `json:"image,omitempty"`
	Upstream *BuiltUpstream `json:"upstream,omitempty"`
	// Bases maps each image reference in a Dockerfile, as written, to its digest at build time.
	Bases map[string]string `json:"bases,omitempty"`
	// Variants holds each build of a bundle that has several platforms, by platform. Digest and Size are then
	// those of the first platform, and Image is an index of all.
	Variants map[string]Variant `json:"variants,omitempty"`
}

// Variant is a bundle's tar file and image for one platform.
type Variant struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
	Image  string `json:"image,omitempty"`
}

// BuiltUpstream records a mirrored image's original reference and the digest it resolved to.
type BuiltUpstream struct {
	Reference string `json:"reference"`
	Digest    string `json:"digest"`
}
