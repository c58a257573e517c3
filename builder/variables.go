package builder

import (
	"bytes"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/schema"
)

// applyBuildVariables selects the config's variables that the commit's module.json accepts. The public ones become arguments.
func (r *buildRun) applyBuildVariables() error {
	if r.module.BuildVariables == nil || r.job.Promote != nil {
		return nil
	}
	public := map[string]string{}
	r.variableIDs = map[string]string{}
	for name, v := range r.access.Variables {
		switch {
		case slices.Contains(r.module.BuildVariables, name):
			if r.variableIDs[name] = v.ID; !v.Plain {
				r.log.addSecretPartsToRedact(v.Value)
			}
		case buildrules.IsPublicVariable(name):
			r.variableIDs[name], public[name] = v.ID, v.Value
		}
	}
	private := r.privateVariables()
	for _, name := range r.module.BuildVariables {
		if _, found := private[name]; !found {
			r.logf("", "warning: the build does not get %s: the config lacks it, or this is a preview or a new repository", name)
		}
	}
	languages, err := r.moduleWithClonedFiles().Languages()
	if err != nil {
		return err
	}
	for name, a := range r.module.Artifacts {
		if a.Kind == schema.KindImage || languages[name] == compile.Node {
			args := map[string]string{}
			maps.Copy(args, a.Args)
			maps.Copy(args, public)
			a.Args = args
			r.module.Artifacts[name] = a
		}
	}
	return nil
}

// privateVariables returns the values of the variables that module.json lists. A repository's build secret stands in for a missing one.
func (r *buildRun) privateVariables() map[string][]byte {
	values := map[string][]byte{}
	for _, name := range r.module.BuildVariables {
		if v, found := r.access.Variables[name]; found {
			values[name] = []byte(v.Value)
		} else if secret, found := r.access.Secrets[name]; found {
			values[name] = secret
		}
	}
	return values
}

// privateVariablesScope changes with the private variables. BuildKit's cache ignores the values of secrets.
func (r *buildRun) privateVariablesScope() (scope string) {
	for _, name := range r.module.BuildVariables {
		scope += " " + r.variableIDs[name]
	}
	return scope
}

// warnOfUndeclaredVariables reports the public variables that no step of a Dockerfile can read.
func (r *buildRun) warnOfUndeclaredVariables(s plan.Step, dockerfile []byte) {
	for _, name := range slices.Sorted(maps.Keys(r.variableIDs)) {
		if _, isPublic := s.Artifact.Args[name]; isPublic && !bytes.Contains(dockerfile, []byte(name)) {
			r.logf(s.Name, "warning: the Dockerfile does not read %s; if its build needs that, add ARG %[1]s", name)
		}
	}
}

// warnOfMissingArgs reports the arguments of a Dockerfile that the config has, and that the build does not get.
func (r *buildRun) warnOfMissingArgs(s plan.Step, image *plan.Image) {
	for _, name := range r.access.ConfigNames {
		if _, given := s.Artifact.Args[name]; !given && image.DeclaresArg(name) {
			r.logf(s.Name, "warning: %s", buildrules.DescribeMissingArg(name))
		}
	}
}
