package plan

import (
	"fmt"
	"maps"
	"path"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/langversion"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/schema"
)

// WithDeclarations returns a copy of the module with the commands of its Procfile, and with the declared language versions as
// the arguments of the Dockerfiles that ask for them.
func (m Module) WithDeclarations() (_ Module, warnings []string, err error) {
	m.Module = new(*m.Module)
	m.Artifacts = maps.Clone(m.Artifacts)
	for name, a := range m.Artifacts {
		if a.Kind != schema.KindImage {
			continue
		}
		if a.Args, err = m.argsWithVersions(Step{Name: name, Artifact: a}); err != nil {
			return m, nil, fault.Failed(ReasonLanguage, "", "%w", err)
		}
		m.Artifacts[name] = a
	}
	if m.Procfile == nil {
		return m, m.unusedProcessWarnings(), nil
	}
	file := joinRepoPath(m.Path, m.Procfile.File)
	source := procfile.Source{Procfile: m.readOptionalInput(file), PackageJSON: m.readOptionalInput(path.Join(path.Dir(file), "package.json"))}
	if source.Languages, err = m.Languages(); err != nil {
		return m, nil, err
	}
	if m.Resources, warnings, err = procfile.Apply(m.Module, source); err != nil {
		return m, nil, fault.Failed(ReasonInvalidModule, "", "%w", err)
	}
	return m, warnings, nil
}

// argsWithVersions returns an image's build arguments, and each [langversion.Arg] whose default the project no longer accepts.
func (m Module) argsWithVersions(s Step) (map[string]string, error) {
	if m.planImage(&s) != nil {
		return s.Artifact.Args, nil //nolint:nilerr // planning the artifact reports it
	}
	args := map[string]string{}
	for language, preferred := range langversion.ArgDefaults(m.readOptionalInput(s.Dockerfile)) {
		declared, err := langversion.Read(language, joinRepoPath(s.Context, s.Artifact.Args[buildrules.MemberArg]), m.readOptionalInput)
		if err != nil {
			return nil, err
		}
		switch version := declared.Choose(preferred); version {
		case "":
			return nil, fmt.Errorf("%s: no %s version is in the declared range; correct it", declared.File, language)
		case preferred:
		default:
			args[langversion.Arg(language)] = version
		}
	}
	if len(args) == 0 {
		return s.Artifact.Args, nil
	}
	maps.Copy(args, s.Artifact.Args)
	return args, nil
}
