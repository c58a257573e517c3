package plan

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/schema"
)

// Files provides a repository's files. Names are slash-separated paths from its root, which is "".
type Files interface {
	Exists(name string) bool
	Read(name string) ([]byte, error)
	// Entries recursively lists the files under dir, with names relative to it.
	Entries(dir string) ([]archive.Entry, error)
}

// Reason codes for invalid build inputs, used in [fault.Error].
const (
	ReasonNoModule      = buildrules.ReasonNoModule
	ReasonInvalidModule = buildrules.ReasonInvalidModule
	ReasonPathOutside   = "PathOutsideModule"
	ReasonLanguage      = "LanguageUnclear"
	ReasonDockerfile    = "InvalidDockerfile"
	ReasonArchive       = "ArchiveRefused"
	ReasonLFS           = "LFSPointer" // same as clone.ReasonLFS
	ReasonImage         = "ImageBuildFailed"
	ReasonNetworkOff    = "BuildNetworkOff"
	ReasonSecretMissing = "BuildSecretMissing"
)

// Hints for the user when a Dockerfile needs network access or a secret that module.json does not allow.
const (
	RemedyNetworkNone = `remove "network": "none" from the artifact`
	RemedyListSecret  = `list it in the artifact's "secrets"`
)

// RemedyArchive is the hint for the user when a file is not allowed in an archive ([ReasonArchive]).
const RemedyArchive = "rename or remove it: hosts would refuse to unpack it"

// Module is a parsed module.json together with its repository's files.
type Module struct {
	*schema.Module
	Files Files
	Path  string // the module's directory in Files; "" is the root
}

// Step is the plan for one artifact. Paths are relative to the repository's root.
type Step struct {
	Name     string
	Artifact schema.Artifact
	Path     string // source directory of an archive or bundle
	Language string // a bundle's language; Node for a static site with a build script
	AsImage  bool   // a container uses the bundle, so it needs an image
	Base     string // reference of a bundle's base image; "" for the default base or scratch
	Arch     string // a bundle's target architecture; "" is this machine's

	Dockerfile string // path of an image's Dockerfile
	Context    string // an image's build context directory
}

// IsSite reports whether the step builds a static site.
func (s Step) IsSite() bool { return s.Artifact.Language == compile.Static }

// String describes what the step builds its artifact from: a directory, a Dockerfile or an upstream image.
func (s Step) String() string {
	switch s.Artifact.Kind {
	case schema.KindUpstream:
		return s.Artifact.Reference
	case schema.KindBundle:
		return s.Language + " in " + dirOrDot(s.Path)
	case schema.KindImage:
		return s.Dockerfile + " with context " + dirOrDot(s.Context)
	}
	return dirOrDot(s.Path)
}

func dirOrDot(dir string) string {
	if dir == "" {
		return "."
	}
	return dir
}

// Steps returns the build plan of every artifact, in build order. Upstream images come first, because they
// are quick to resolve and so fail early.
func (m Module) Steps() ([]Step, error) {
	var steps []Step
	for _, name := range slices.Sorted(maps.Keys(m.Artifacts)) {
		s := Step{Name: name, Artifact: m.Artifacts[name]}
		if err := m.fillArtifactPlan(&s); err != nil {
			return nil, err
		}
		steps = append(steps, s)
	}
	slices.SortStableFunc(steps, func(a, b Step) int {
		return buildOrderOfArtifactKind(a.Artifact.Kind) - buildOrderOfArtifactKind(b.Artifact.Kind)
	})
	return steps, nil
}

func buildOrderOfArtifactKind(kind string) int {
	return slices.Index([]string{schema.KindUpstream, schema.KindArchive, schema.KindBundle, schema.KindImage}, kind)
}

func (m Module) fillArtifactPlan(s *Step) (err error) {
	switch s.Artifact.Kind {
	case schema.KindUpstream:
		return nil
	case schema.KindArchive:
		s.Path, err = m.resolveArtifactPath(s.Name, "path", s.Artifact.Path)
		return err
	case schema.KindBundle:
		return m.planBundle(s)
	case schema.KindImage:
		return m.planImage(s)
	}
	return fault.Failed(ReasonInvalidModule, "", "artifact %s has unknown kind %q: use image, bundle, archive or upstream", s.Name, s.Artifact.Kind)
}

// resolveArtifactPath converts a module-relative path in an artifact's definition to a repository-relative
// path.
func (m Module) resolveArtifactPath(artifact, field, name string) (string, error) {
	return m.resolveToRepoPath("artifact "+artifact, field, name)
}
