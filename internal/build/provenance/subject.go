package provenance

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// statementSubjects returns the in-toto subjects of a build: its manifest, followed by its artifacts and
// their images.
func statementSubjects(b Build) []Resource {
	repository := schema.RegistryName + "/modules/" + b.Module
	all := []Resource{{Name: repository, Digest: sha256Digest(b.Digest)}}
	for _, name := range slices.Sorted(maps.Keys(b.Artifacts)) {
		built := b.Artifacts[name]
		for _, file := range built.Files(name) {
			all = append(all, Resource{Name: repository + "/" + file.Name, Digest: sha256Digest(file.Digest), MediaType: built.MediaType})
		}
		if built.Image != "" {
			all = append(all, Resource{Name: repository + "/" + name + "#image", Digest: sha256Digest(built.Image)})
		}
	}
	return all
}

// resolvedDependencies lists a build's inputs for its provenance statement: the source commit, the upstream
// images, and the other dependencies recorded in b.Used.
func resolvedDependencies(b Build) []Resource {
	all := []Resource{Commit(b.Source.Repository, b.Source.Ref, b.Source.Commit)}
	for _, name := range slices.Sorted(maps.Keys(b.Artifacts)) {
		if up := b.Artifacts[name].Upstream; up != nil {
			all = append(all, Image(up.Reference, up.Digest))
		}
	}
	for _, used := range b.Used {
		same := func(r Resource) bool { return r.URI == used.URI && maps.Equal(r.Digest, used.Digest) }
		if !slices.ContainsFunc(all, same) {
			all = append(all, used)
		}
	}
	return all
}
