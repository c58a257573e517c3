package plan

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/buildrules"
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
	processes, main := buildrules.ParseProcfile(m.readOptionalInput(joinRepoPath(s.Path, s.Artifact.Package, "Procfile")))
	for _, name := range slices.Sorted(maps.Keys(processes)) {
		id := buildrules.ProcessID(name)
		if name != main && !slices.ContainsFunc(m.Resources, func(r schema.Resource) bool { return r.ID == id }) {
			warnings = append(warnings, fmt.Sprintf(`the Procfile's process %s has no container or job with the ID %s; add one with its "entrypoint"`, name, id))
		}
	}
	return warnings
}
