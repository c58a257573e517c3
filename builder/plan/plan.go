// Package plan decides what every artifact of a module is made from, and makes nothing. It
// looks at files alone: the builder shows it those of a commit, `mesh module check` those of a
// directory ([Local]), and both get one verdict ([Module.Check] gives all of it that needs
// no compiler, no engine and no registry).
package plan

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/schema"
)

// Files are those of a repository, by slash paths from its root, which is "".
type Files interface {
	Exists(name string) bool
	Read(name string) ([]byte, error)
	// Entries lists everything beneath a directory, named relative to it.
	Entries(dir string) ([]archive.Entry, error)
}

// The reasons of a [fault.Error].
const (
	ReasonNoModule      = "ModuleFileNotFound"
	ReasonInvalidModule = "InvalidModule"
	ReasonPathOutside   = "PathOutsideModule"
	ReasonLanguage      = "LanguageUnclear"
	ReasonDockerfile    = "InvalidDockerfile"
	ReasonArchive       = "ArchiveRefused"
	ReasonLFS           = "LFSPointer" // package clone says the same of a commit
	ReasonImage         = "ImageBuildFailed"
	ReasonNetworkOff    = "BuildNetworkOff"
	ReasonSecretMissing = "BuildSecretMissing"
)

// Remedies for an artifact that denies its Dockerfile a network or a secret.
const (
	RemedyNetworkNone = `remove "network": "none" from the artifact`
	RemedyListSecret  = `list it in the artifact's "secrets"`
)

// RemedyArchive goes with [ReasonArchive].
const RemedyArchive = "rename or remove it: hosts would refuse to unpack it"

// Module is what is planned: a parsed module.json and the files it speaks of.
type Module struct {
	*schema.Module
	Files Files
	Path  string // where in them it stands, "" is the root
}

// Step is how one artifact is made. Paths are from the repository's root.
type Step struct {
	Name     string
	Artifact schema.Artifact
	Path     string // archive, bundle: directory
	Language string // bundle
	AsImage  bool   // bundle that a container uses
	Base     string // bundle as image: upstream reference, "" is the empty image

	Dockerfile string // image: file
	Context    string // image: directory
}

// String says what the artifact is made from.
func (s Step) String() string {
	switch s.Artifact.Kind {
	case schema.KindUpstream:
		return s.Artifact.Reference
	case schema.KindBundle:
		return s.Language + " in " + show(s.Path)
	case schema.KindImage:
		return s.Dockerfile + " with context " + show(s.Context)
	}
	return show(s.Path)
}

func show(dir string) string {
	if dir == "" {
		return "."
	}
	return dir
}

// Steps plans every artifact, what is only looked up first: it is the cheapest to fail.
func (m Module) Steps() ([]Step, error) {
	var steps []Step
	for _, name := range slices.Sorted(maps.Keys(m.Artifacts)) {
		s := Step{Name: name, Artifact: m.Artifacts[name]}
		if err := m.step(&s); err != nil {
			return nil, err
		}
		steps = append(steps, s)
	}
	slices.SortStableFunc(steps, func(a, b Step) int { return order(a.Artifact.Kind) - order(b.Artifact.Kind) })
	return steps, nil
}

func order(kind string) int {
	return slices.Index([]string{schema.KindUpstream, schema.KindArchive, schema.KindBundle, schema.KindImage}, kind)
}

func (m Module) step(s *Step) (err error) {
	switch s.Artifact.Kind {
	case schema.KindUpstream:
		return nil
	case schema.KindArchive:
		s.Path, err = m.inside(s.Name, "path", s.Artifact.Path)
		return err
	case schema.KindBundle:
		return m.bundle(s)
	case schema.KindImage:
		return m.image(s)
	}
	return fault.Failed(ReasonInvalidModule, "", "artifact %s has kind %q; there are image, bundle, archive and upstream", s.Name, s.Artifact.Kind)
}

// inside converts an artifact's path to one from the repository's root.
func (m Module) inside(artifact, field, name string) (string, error) {
	return m.locate("artifact "+artifact, field, name)
}
