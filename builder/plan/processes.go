package plan

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/schema"
)

// entrypointCommands returns the entrypoints that module.json gives a bundle, as shell commands.
func (m Module) entrypointCommands(s Step) []string {
	commands := []string{strings.Join(s.Artifact.Entrypoint, " ")}
	for _, r := range m.Resources {
		if r.Artifact == s.Name {
			commands = append(commands, strings.Join(r.Entrypoint, " "))
		}
	}
	return commands
}

var commandRunner = regexp.MustCompile(`^(node|np[mx]|pnpm|yarn|python[\d.]*|(/bin/)?(ba)?sh)$`)

// processWarnings reports the processes of a bundle that would not run as their author expects.
func (m Module) processWarnings(s Step) (warnings []string) {
	if !s.AsImage || s.IsSite() || !compile.NeedsBase(s.Language) {
		return nil
	}
	for _, r := range m.Resources {
		if r.Artifact == s.Name && len(r.Entrypoint) == 0 && len(r.Command) > 0 && commandRunner.MatchString(r.Command[0]) {
			warnings = append(warnings, fmt.Sprintf(`%s %s: "command" only adds arguments to the bundle's start command; to run %s instead, use "entrypoint"`,
				r.Type, r.ID, r.Command[0]))
		}
	}
	return warnings
}

// unusedProcessWarnings reports the lines of a Procfile that nothing runs, in a module without the field "procfile".
func (m Module) unusedProcessWarnings() (warnings []string) {
	for _, artifact := range slices.Sorted(maps.Keys(m.Artifacts)) {
		a := m.Artifacts[artifact]
		if a.Kind != schema.KindBundle && (a.Kind != schema.KindImage || artifact != buildrules.MainProcessID) {
			continue
		}
		read := func(dir string) string { return m.readOptionalInput(joinRepoPath(m.Path, a.Path, dir, "Procfile")) }
		processes := format.ParseProcfile(cmp.Or(read(a.Package), read(".")))
		for name := range processes.Commands() {
			id := buildrules.ProcessID(name)
			isStarted := name == processes.Main() && (name == procfile.Web || a.Kind == schema.KindBundle)
			if !isStarted && !slices.ContainsFunc(m.Resources, func(r schema.Resource) bool { return r.ID == id }) {
				warnings = append(warnings, fmt.Sprintf(`the Procfile's process %s has no container or job; to run each line, add "procfile" to module.json`, name))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(warnings)))
}
