package provenance

import (
	"fmt"
	"maps"
	"slices"
)

// Differences compares a provenance statement with the controller's record of the same build, and returns one
// description per mismatch. signer is the name of the builder that signed the statement.
func Differences(s Statement, signer string, record Build) []string {
	var found []string
	compare := func(field, stated, recorded string) {
		if stated != recorded {
			found = append(found, fmt.Sprintf("the provenance has %s %q, but the build record has %q", field, stated, recorded))
		}
	}
	p := s.Predicate.BuildDefinition.ExternalParameters
	compare("module", p.Module, record.Module)
	compare("repository", p.Repository, record.Source.Repository)
	compare("path", p.Path, record.Source.Path)
	compare("commit", p.Commit, record.Source.Commit)
	compare("recipe", p.Recipe, record.Recipe)
	compare("tree", s.Predicate.BuildDefinition.InternalParameters.Tree, record.Source.Tree)
	compare("build", s.Predicate.RunDetails.Metadata.InvocationID, record.ID)
	compare("builder", s.Predicate.RunDetails.Builder.ID, BuilderID(record.Builder))
	if signer != record.Builder {
		found = append(found, fmt.Sprintf("the provenance was signed by builder %s, but the build record names %s", signer, record.Builder))
	}
	return append(found, findProvenanceDigestMismatches(s, record)...)
}

func findProvenanceDigestMismatches(s Statement, record Build) []string {
	stated := map[string]string{}
	var found []string
	for _, subject := range s.Subject {
		if _, twice := stated[subject.Name]; twice {
			found = append(found, "the provenance lists subject "+subject.Name+" twice")
		}
		stated[subject.Name] = subject.Digest["sha256"]
	}
	for _, want := range statementSubjects(record) {
		digest := want.Digest["sha256"]
		if stated[want.Name] != digest {
			found = append(found, fmt.Sprintf("the provenance does not list subject %s@sha256:%s", want.Name, digest))
		}
		delete(stated, want.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(stated)) {
		found = append(found, fmt.Sprintf("the provenance lists subject %s, which is not in the build record", name))
	}
	return found
}
