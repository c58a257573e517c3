package schema

// UpdatePolicy specifies when an artifact gets the image that a tag points to now.
type UpdatePolicy string

// The values of [UpdatePolicy].
const (
	UpdateAutomatic         UpdatePolicy = "automatic"            // in every build; the default for base images
	UpdateOnRequest         UpdatePolicy = "on-request"           // only in a build with [Job.UpdateImages]
	UpdateOnRequestWithData UpdatePolicy = "on-request-with-data" // on request if its container has persistent data; the default for an upstream artifact
)

// UsedImage is an outside image that an earlier build of a module copied or built on.
type UsedImage struct {
	Artifact  string `json:"artifact"`
	Reference string `json:"reference"`
	Digest    string `json:"digest"`
	OnRequest bool   `json:"onRequest,omitempty"` // see [ImageFacts.OnRequest]
	NoVolumes bool   `json:"noVolumes,omitempty"` // the artifact's image is known to declare no VOLUME
}

// ImageFacts describes an artifact's image. It is not in the manifest, which older releases must be able to read.
type ImageFacts struct {
	Volumes   []string `json:"volumes,omitempty"`   // the paths that it declares with VOLUME
	OnRequest bool     `json:"onRequest,omitempty"` // its outside images are updated only on request
}
