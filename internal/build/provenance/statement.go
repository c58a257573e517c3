package provenance

import (
	"strings"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// Type URIs and media types of statements, envelopes and SBOMs.
const (
	StatementType = "https://in-toto.io/Statement/v1"
	PredicateType = "https://slsa.dev/provenance/v1"
	// BuildType identifies the schema of the build parameters.
	BuildType = "https://github.com/mesh-control/mesh/blob/main/docs/provenance.md#build-type-1"

	// MediaTypeStatement is the media type of a provenance statement. It labels the statement both in its
	// signed DSSE envelope and in the registry.
	MediaTypeStatement = "application/vnd.in-toto+json"
	MediaTypeEnvelope  = "application/vnd.dsse.envelope.v1+json"
	MediaTypeSBOM      = "application/vnd.cyclonedx+json"
	// AnnotationPredicate is the OCI annotation that holds a statement's predicate type, so that clients can
	// filter statements without downloading them.
	AnnotationPredicate = "in-toto.io/predicate-type"
)

// BuilderID returns the URI that identifies a builder in a statement.
func BuilderID(name string) string { return "https://controller.mesh/builders/" + name }

// Statement is an in-toto Statement v1 about a build.
type Statement struct {
	Type          string     `json:"_type"`
	Subject       []Resource `json:"subject"`
	PredicateType string     `json:"predicateType"`
	Predicate     Predicate  `json:"predicate"`
}

// Resource identifies a build input or output, in the format of an in-toto ResourceDescriptor. Digest maps an
// algorithm name ("sha256" or "gitCommit") to a hex hash.
type Resource struct {
	Name      string            `json:"name,omitempty"`
	URI       string            `json:"uri,omitempty"`
	Digest    map[string]string `json:"digest"`
	MediaType string            `json:"mediaType,omitempty"`
}

// Predicate is SLSA Provenance v1.
type Predicate struct {
	BuildDefinition BuildDefinition `json:"buildDefinition"`
	RunDetails      RunDetails      `json:"runDetails"`
}

// BuildDefinition describes a build's inputs.
type BuildDefinition struct {
	BuildType            string             `json:"buildType"`
	ExternalParameters   ExternalParameters `json:"externalParameters"`
	InternalParameters   InternalParameters `json:"internalParameters"`
	ResolvedDependencies []Resource         `json:"resolvedDependencies"`
}

// ExternalParameters describe the build request, resolved to a commit and a recipe.
type ExternalParameters struct {
	Repository string `json:"repository"`
	Ref        string `json:"ref"`
	Commit     string `json:"commit"`
	Path       string `json:"path"` // the module's directory in the repository; "" is the root
	Module     string `json:"module"`
	Recipe     string `json:"recipe"` // hash of the build rules and toolchain versions
}

// InternalParameters are the build inputs that the builder determined itself, as opposed to those in the
// build request.
type InternalParameters struct {
	Tree       string            `json:"tree"`                 // hash of the module's source tree
	Toolchains map[string]string `json:"toolchains,omitempty"` // versions by language
	Engine     string            `json:"engine,omitempty"`     // image builder, such as "BuildKit v0.35.1"
	Network    bool              `json:"network"`              // whether a build step had network access
}

// RunDetails records which builder ran the build, and when.
type RunDetails struct {
	Builder struct {
		ID string `json:"id"`
	} `json:"builder"`
	Metadata struct {
		InvocationID string    `json:"invocationId"` // build ID
		StartedOn    time.Time `json:"startedOn"`
		FinishedOn   time.Time `json:"finishedOn"`
	} `json:"metadata"`
	Byproducts []Resource `json:"byproducts,omitempty"` // the bundles' SBOMs
}

// sha256Digest converts "sha256:<hex>" to an in-toto digest set.
func sha256Digest(digest string) map[string]string {
	return map[string]string{"sha256": strings.TrimPrefix(digest, "sha256:")}
}

// Image returns the [Resource] for an image or other registry content.
func Image(reference, digest string) Resource {
	return Resource{URI: reference, Digest: sha256Digest(digest)}
}

// Commit returns the [Resource] for a git commit. ref may be empty.
func Commit(repository, ref, commit string) Resource {
	uri := "git+" + repository
	if ref != "" {
		uri += "@" + ref
	}
	return Resource{URI: uri, Digest: map[string]string{"gitCommit": commit}}
}

// SBOM returns the [Resource] for an artifact's SBOM.
func SBOM(artifact, digest string) Resource {
	return Resource{Name: artifact, Digest: sha256Digest(digest), MediaType: MediaTypeSBOM}
}

// GeneratedFile describes a file that the mesh has added to the commit.
func GeneratedFile(name, digest string) Resource {
	return Resource{Name: "generated " + name, Digest: sha256Digest(digest)}
}

// Build holds the facts about a build. [New] turns them into a provenance statement, and [Differences] checks
// a statement against them.
type Build struct {
	ID         string
	Builder    string
	Module     string
	Digest     string // manifest digest
	Artifacts  map[string]schema.Built
	Source     schema.Source
	Recipe     string
	Toolchains map[string]string
	Engine     string
	Network    bool
	Started    time.Time
	Finished   time.Time
	Used       []Resource // build inputs that Artifacts does not already name: submodules, base images and toolchain images
	SBOMs      []Resource
}

// New returns the statement for a build.
func New(b Build) Statement {
	s := Statement{Type: StatementType, PredicateType: PredicateType, Subject: statementSubjects(b)}
	definition := &s.Predicate.BuildDefinition
	definition.BuildType = BuildType
	definition.ExternalParameters = ExternalParameters{
		Repository: b.Source.Repository, Ref: b.Source.Ref, Commit: b.Source.Commit, Path: b.Source.Path, Module: b.Module, Recipe: b.Recipe,
	}
	definition.InternalParameters = InternalParameters{Tree: b.Source.Tree, Toolchains: b.Toolchains, Engine: b.Engine, Network: b.Network}
	definition.ResolvedDependencies = resolvedDependencies(b)
	run := &s.Predicate.RunDetails
	run.Builder.ID = BuilderID(b.Builder)
	run.Metadata.InvocationID = b.ID
	run.Metadata.StartedOn, run.Metadata.FinishedOn = b.Started.UTC(), b.Finished.UTC()
	run.Byproducts = b.SBOMs
	return s
}
