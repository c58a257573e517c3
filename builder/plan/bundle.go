package plan

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

func (m Module) planBundle(s *Step) (err error) {
	if s.Path, err = m.resolveArtifactPath(s.Name, "path", s.Artifact.Path); err != nil {
		return err
	}
	if s.Language, err = m.bundleLanguage(s.Name, s.Artifact); err != nil {
		return err
	}
	for _, res := range m.Resources {
		s.AsImage = s.AsImage || (res.RunsImage() && res.Artifact == s.Name)
	}
	base := s.Artifact.Base
	switch upstream := m.Artifacts[base]; {
	case base == "":
	case upstream.Kind == schema.KindUpstream:
		s.Base = upstream.Reference
	case base != schema.BaseScratch:
		return fault.Failed(ReasonInvalidModule, "", "artifact %s: base %q is not an upstream artifact of this module", s.Name, base)
	case s.AsImage && compile.NeedsBase(s.Language):
		return fault.Failed(ReasonInvalidModule, `remove "base" to use the default base`,
			`artifact %s: a container uses this bundle, but the "scratch" base image has no %s interpreter`, s.Name, s.Language)
	}
	return nil
}

// Languages returns the language of each bundle, by artifact name.
func (m Module) Languages() (map[string]string, error) {
	found := map[string]string{}
	for name, a := range m.Artifacts {
		if a.Kind != schema.KindBundle {
			continue
		}
		language, err := m.bundleLanguage(name, a)
		if err != nil {
			return nil, err
		}
		found[name] = language
	}
	return found, nil
}

// bundleLanguage returns the language set in module.json, or detects it from the bundle's files.
func (m Module) bundleLanguage(name string, a schema.Artifact) (string, error) {
	dir, err := m.resolveArtifactPath(name, "path", a.Path)
	if err == nil && a.Language == compile.Static && m.hasBuildScript(joinRepoPath(dir, a.Package)) {
		return compile.Node, nil
	}
	if err != nil || a.Language != "" {
		return a.Language, err
	}
	languages := compile.Detect(func(file string) bool {
		return m.isOrContainsBuildInput(joinRepoPath(dir, file)) && m.Files.Exists(joinRepoPath(dir, file))
	})
	found := slices.Sorted(maps.Keys(languages))
	if len(found) == 1 {
		return languages[found[0]], nil
	}
	all := strings.Join(slices.Sorted(maps.Keys(compile.Files())), ", ")
	if len(found) == 0 {
		return "", fault.Failed(ReasonLanguage, `add one of these files, or set "language"`,
			"bundle %s: cannot detect the language: %s has none of %s", name, dirOrDot(dir), all)
	}
	return "", fault.Failed(ReasonLanguage, `set "language"`,
		"bundle %s: %s has project files of several languages: %s", name, dirOrDot(dir), strings.Join(found, ", "))
}

// hasBuildScript reports whether dir has a package.json with a build script. It also returns true for an unreadable one,
// so that planning reports the error.
func (m Module) hasBuildScript(dir string) bool {
	name := joinRepoPath(dir, "package.json")
	if !m.isOrContainsBuildInput(name) || !m.Files.Exists(name) {
		return false
	}
	var pkg struct{ Scripts struct{ Build string } }
	text, err := m.readFileFollowingSymlinks(name)
	return err != nil || format.ParseJSON(textfile.Decode(text), &pkg) != nil || pkg.Scripts.Build != ""
}

// Bundle is the input of a bundle's compilation.
type Bundle struct {
	Source  []archive.Entry
	Options compile.Options
	// Job shows how the bundle would be compiled without BuildKit. Its paths are placeholders, so it can be
	// inspected but not run.
	Job *compile.Job
	// Warnings are about the way that module.json runs the bundle.
	Warnings []string
}

// Bundle selects and checks the source files of a bundle. By default it selects the files under the bundle's
// "path". If the project has a local dependency outside that path, it selects the whole module directory. If
// module.json lists "inputs", it selects the module directory and those paths.
func (m Module) Bundle(s Step) (Bundle, error) {
	if len(m.Inputs) > 0 {
		return m.loadBundleSourceAndPlanCompile("", s)
	}
	b, err := m.loadBundleSourceAndPlanCompile(s.Path, s)
	var missing *compile.MissingInputError
	if errors.As(err, &missing) && s.Path != m.Path {
		return m.loadBundleSourceAndPlanCompile(m.Path, s)
	}
	return b, err
}

func (m Module) loadBundleSourceAndPlanCompile(root string, s Step) (b Bundle, err error) {
	a := s.Artifact
	b.Warnings = m.processWarnings(s)
	b.Options = compile.Options{
		Dir: strings.TrimPrefix(s.Path[len(root):], "/"), Package: a.Package, CGO: a.CGO, Files: a.Files, Secrets: a.Secrets, Arch: s.Arch,
		Container: s.AsImage, OwnBase: a.Base != "", OwnStart: s.AsImage && !m.NeedsEntrypoint(s), Hermetic: a.Network == schema.NetworkNone,
		Site: s.IsSite(), Output: a.Output, Fallback: a.Fallback, Args: a.Args, Private: m.BuildVariables, SkipMigration: a.SkipMigration,
		OwnArgs: slices.ContainsFunc(m.Resources, func(r schema.Resource) bool { return r.Artifact == s.Name && len(r.Command) > 0 }),
	}
	if m.Procfile != nil && len(m.Procfile.Skip) == 0 { // each line has given its arguments, even if it has none
		b.Options.OwnArgs = true
	}
	if a.DefaultVersion != "" { // the bundles of older modules must stay reproducible
		b.Options.Entrypoints = m.entrypointCommands(s)
	}
	if b.Source, err = m.Entries(root); err != nil {
		return b, err
	}
	if b.Job, err = compile.PlanWith(s.Language, b.Source, b.Options, compile.SandboxPlace()); err != nil {
		return b, err
	}
	if b.Job.Unclear != "" && m.NeedsEntrypoint(s) {
		_, err = s.Entrypoint(compile.Product{Unclear: b.Job.Unclear})
	}
	return b, err
}

// NeedsEntrypoint reports whether the builder must detect the bundle's start command from the source code.
// That is the case when a container runs the bundle and module.json sets no entrypoint.
func (m Module) NeedsEntrypoint(s Step) bool {
	return len(s.Artifact.Entrypoint) == 0 && slices.ContainsFunc(m.Resources, func(r schema.Resource) bool {
		return r.RunsImage() && r.Artifact == s.Name && len(r.Entrypoint) == 0
	})
}

func (m Module) checkBundle(s Step) error {
	b, err := m.Bundle(s)
	// The error does not say which path is missing, and a local dependency can be anywhere in the module.
	if absent := m.absentSubmoduleError(""); err != nil && absent != nil && !errors.Is(err, errAbsentSubmodule) {
		failure, remedy := classifyError(err), remedySubmodule
		if failure.Remedy != "" {
			remedy += "; if that does not help, " + failure.Remedy
		}
		return fault.Failed(failure.Reason, remedy, "%w; also, %w", err, absent)
	}
	if err != nil {
		return err
	}
	if _, _, err := m.LanguageVersion(s.Name, s.Language); err != nil {
		return err
	}
	if s.Language == compile.Node { // a Node bundle includes its source files, so they must be valid archive entries
		return archive.Check(b.Source)
	}
	return nil
}

// bundleWarnings returns the warnings that compiling the bundle in BuildKit would produce. It ignores errors,
// which [Module.Check] reports.
func (m Module) bundleWarnings(s Step) []string {
	b, err := m.Bundle(s)
	if err != nil {
		return nil
	}
	b.Options.Sandbox = true
	job, err := compile.PlanWith(s.Language, b.Source, b.Options, compile.SandboxPlace())
	if err != nil {
		return nil
	}
	return append(job.Warnings, b.Warnings...)
}

// Entrypoint returns the start command for a container that runs the bundle.
func (s Step) Entrypoint(product compile.Product) ([]string, error) {
	if len(s.Artifact.Entrypoint) > 0 {
		return s.Artifact.Entrypoint, nil
	}
	if len(product.Entrypoint) == 0 {
		return nil, fault.Failed(ReasonInvalidModule, `set "entrypoint", or add a Procfile with a web process`,
			"cannot determine the bundle's start command: %s", product.Unclear)
	}
	return product.Entrypoint, nil
}
