package plan

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/schema"
)

// Check looks for build errors in the module's files, without running a build. It continues after an artifact
// fails, and returns one error per failing artifact.
func (m Module) Check() []*fault.Error {
	if err := m.CheckInputs(); err != nil {
		return []*fault.Error{classifyError(err)}
	}
	m, _, err := m.WithDeclarations()
	if err != nil {
		return []*fault.Error{classifyError(err)}
	}
	var found []*fault.Error
	for _, name := range slices.Sorted(maps.Keys(m.Artifacts)) {
		s := Step{Name: name, Artifact: m.Artifacts[name]}
		err := m.fillArtifactPlan(&s)
		if err == nil {
			if err = m.checkArtifact(s); err != nil {
				err = fmt.Errorf("artifact %s: %w", name, err)
			}
		}
		if err != nil {
			found = append(found, classifyError(err))
		}
	}
	if _, err := m.InlineFiles(); err != nil {
		found = append(found, classifyError(err))
	}
	if _, err := m.InlineProfiles(); err != nil {
		found = append(found, classifyError(err))
	}
	return found
}

// Warnings lists possible problems that could make a build fail or behave unexpectedly.
func (m Module) Warnings() []string {
	m, all, err := m.WithDeclarations()
	if err != nil {
		return nil // Module.Check reports this error
	}
	for _, name := range slices.Sorted(maps.Keys(m.Artifacts)) {
		s := Step{Name: name, Artifact: m.Artifacts[name]}
		if m.fillArtifactPlan(&s) != nil {
			continue // Module.Check reports this error
		}
		for _, warning := range m.artifactWarnings(s) {
			all = append(all, "artifact "+name+": "+warning)
		}
	}
	return append(all, m.LineEndWarnings()...)
}

func (m Module) artifactWarnings(s Step) []string {
	switch s.Artifact.Kind {
	case schema.KindImage:
		return m.collectDockerfileWarnings(s)
	case schema.KindBundle:
		return m.bundleWarnings(s)
	}
	return nil
}

// classifyError adds the reason code and remedy that a build would report.
func classifyError(err error) *fault.Error {
	var known *fault.Error
	var entry *archive.Refused
	switch {
	case errors.As(err, &known):
		return &fault.Error{Reason: known.Reason, Remedy: known.Remedy, Err: err}
	case errors.As(err, &entry):
		return &fault.Error{Reason: ReasonArchive, Remedy: RemedyArchive, Err: err}
	}
	return &fault.Error{Reason: ReasonInvalidModule, Err: err}
}

func (m Module) checkArtifact(s Step) error {
	switch s.Artifact.Kind {
	case schema.KindArchive:
		entries, err := m.Entries(s.Path)
		if err != nil {
			return err
		}
		return archive.Check(entries)
	case schema.KindBundle:
		return m.checkBundle(s)
	case schema.KindImage:
		return m.checkImage(s)
	}
	return nil
}
