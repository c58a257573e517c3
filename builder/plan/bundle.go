package plan

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/schema"
)

func (m Module) bundle(s *Step) (err error) {
	if s.Path, err = m.inside(s.Name, "path", s.Artifact.Path); err != nil {
		return err
	}
	if s.Language, err = m.language(s.Name, s.Artifact); err != nil {
		return err
	}
	for _, res := range m.Resources {
		s.AsImage = s.AsImage || (res.Type == schema.TypeContainer && res.Artifact == s.Name)
	}
	if base := s.Artifact.Base; base != "" {
		upstream, ok := m.Artifacts[base]
		if !ok || upstream.Kind != schema.KindUpstream {
			return fault.Failed(ReasonInvalidModule, "", "artifact %s: base %q is not an upstream artifact of this module", s.Name, base)
		}
		s.Base = upstream.Reference
	}
	if s.AsImage && s.Base == "" && compile.NeedsBase(s.Language) {
		return fault.Failed(ReasonInvalidModule, `set "base" to an upstream artifact that has it, as docker.io/library/`+s.Language,
			"artifact %s: a container uses this bundle, and %s does not run on the empty image", s.Name, s.Language)
	}
	return nil
}

// Languages decides the language of every bundle, by artifact.
func (m Module) Languages() (map[string]string, error) {
	found := map[string]string{}
	for name, a := range m.Artifacts {
		if a.Kind != schema.KindBundle {
			continue
		}
		language, err := m.language(name, a)
		if err != nil {
			return nil, err
		}
		found[name] = language
	}
	return found, nil
}

// language is what module.json says, else what the files of the bundle's path say.
func (m Module) language(name string, a schema.Artifact) (string, error) {
	dir, err := m.inside(name, "path", a.Path)
	if err != nil || a.Language != "" {
		return a.Language, err
	}
	languages := compile.Files()
	var found []string
	for _, file := range slices.Sorted(maps.Keys(languages)) {
		if m.Files.Exists(path.Join(dir, file)) {
			found = append(found, file)
		}
	}
	if len(found) == 1 {
		return languages[found[0]], nil
	}
	all := strings.Join(slices.Sorted(maps.Keys(languages)), ", ")
	if len(found) == 0 {
		return "", fault.Failed(ReasonLanguage, "add one, or set language", "bundle %s: %s has none of %s", name, show(dir), all)
	}
	return "", fault.Failed(ReasonLanguage, `set "language"`, "bundle %s: %s has several of them: %s", name, show(dir), strings.Join(found, ", "))
}

// checkBundle plans the compilation. What needs no compiler is finished too, which shows
// whether it is clear what a container starts.
func (m Module) checkBundle(s Step) error {
	entries, err := m.Files.Entries(s.Path)
	if err != nil {
		return err
	}
	job, err := compile.Plan(s.Language, entries, s.Artifact.Package, compile.Place{Cache: func(name string) string { return name }})
	if err != nil || len(job.Steps) > 0 {
		return err
	}
	product, err := job.Finish(entries)
	if err == nil && s.AsImage {
		_, err = s.Entrypoint(product)
	}
	return err
}

// Entrypoint is what a container of a bundle starts.
func (s Step) Entrypoint(product compile.Product) ([]string, error) {
	if len(s.Artifact.Entrypoint) > 0 {
		return s.Artifact.Entrypoint, nil
	}
	if len(product.Entrypoint) == 0 {
		return nil, fault.Failed(ReasonInvalidModule, `set "entrypoint"`, "it is not clear what a container of the bundle starts: %s", product.Unclear)
	}
	return product.Entrypoint, nil
}
