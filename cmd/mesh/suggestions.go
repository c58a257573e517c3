package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// guesses maps commands and flags that people know from other tools, and that have no exact equivalent, to a hint.
var guesses = map[string]string{
	"mesh ls":             "mesh module ls lists modules, mesh node ls nodes, and mesh ps containers",
	"mesh list":           "mesh module ls lists modules, mesh node ls nodes, and mesh ps containers",
	"mesh get":            "mesh module ls lists modules, mesh node ls nodes, and mesh ps containers",
	"mesh describe":       "mesh module show MODULE describes a module, and mesh node show NODE a node",
	"mesh inspect":        "mesh module show MODULE describes a module, and mesh node show NODE a node",
	"mesh show":           "mesh module show MODULE describes a module, and mesh node show NODE a node",
	"mesh ssh":            "mesh exec -it MODULE -- sh opens a shell in a container; Mesh opens none on a node",
	"mesh shell":          "mesh exec -it MODULE -- sh opens a shell in a container",
	"mesh up":             "mesh deploy MODULE builds and starts a module",
	"mesh down":           "mesh stop MODULE stops a module's replicas",
	"mesh init":           "mesh module init creates a module.json, and mesh-genesis install creates a mesh",
	"mesh login":          "mesh dashboard signs you in to the dashboard; the CLI reads its token from the file that --context names",
	"mesh restore":        "mesh-genesis restore restores the mesh, mesh backup restore MODULE a module's data, and mesh rollback MODULE an earlier release",
	"mesh unplace":        "mesh place MODULE --replicas 0 removes a placed module from all nodes",
	"mesh rollout status": "mesh status MODULE shows a deploy in progress, and mesh rollout ls lists background pushes",
	"mesh rollout undo":   "mesh rollback MODULE returns to the previous release",
	"mesh builds ls":      "mesh builds lists the builds",
	"mesh builds list":    "mesh builds lists the builds",
	"mesh node add":       "mesh node invite NODE prints the command with which a machine joins",
	"mesh node rm":        "mesh node drain NODE empties a node, and mesh node forget NODE removes it",
	"mesh node remove":    "mesh node drain NODE empties a node, and mesh node forget NODE removes it",
	"mesh node delete":    "mesh node drain NODE empties a node, and mesh node forget NODE removes it",
	"mesh build --push":   "mesh deploy MODULE builds a module and deploys it",
}

// suggestCommand returns a hint for a subcommand that parent does not have.
func suggestCommand(parent *cobra.Command, name string) string {
	if hint, ok := guesses[parent.CommandPath()+" "+name]; ok {
		return hint
	}
	similar := commandsOneLevelDown(parent, name)
	if len(similar) == 0 {
		similar = misspeltCommands(parent, name)
	}
	if len(similar) == 0 {
		return parent.CommandPath() + " --help lists the available commands"
	}
	return "did you mean " + strings.Join(similar, ", or ") + "?"
}

// commandsOneLevelDown finds, for example, `mesh node drain` for `mesh drain`. It returns nothing for a name that
// many groups have.
func commandsOneLevelDown(parent *cobra.Command, name string) (paths []string) {
	for _, group := range parent.Commands() {
		if cmd := findSubcommand(group, name); cmd != nil && cmd.IsAvailableCommand() {
			paths = append(paths, cmd.CommandPath())
		}
	}
	if len(paths) > 3 {
		return nil
	}
	return paths
}

// misspeltCommands returns the subcommands that start with name, differ from it in one letter or have its letters
// in another order. Two wrong letters already turn one short word into another, such as scale into call.
func misspeltCommands(parent *cobra.Command, name string) (paths []string) {
	const longWord = 8
	parent.SuggestionsMinimumDistance = 1
	if len(name) >= longWord && len(parent.SuggestionsFor(name)) == 0 {
		parent.SuggestionsMinimumDistance = 2
	}
	near := parent.SuggestionsFor(name)
	sorted := func(word string) []byte { return slices.Sorted(slices.Values([]byte(word))) }
	for _, cmd := range parent.Commands() {
		if slices.Contains(near, cmd.Name()) || (cmd.IsAvailableCommand() && slices.Equal(sorted(cmd.Name()), sorted(name))) {
			paths = append(paths, cmd.CommandPath())
		}
	}
	return paths
}

// suggestFlag returns a hint for an error in cmd's flags.
func suggestFlag(cmd *cobra.Command, err error) string {
	if unknown := (*pflag.NotExistError)(nil); errors.As(err, &unknown) {
		if hint, ok := guesses[cmd.CommandPath()+" --"+unknown.GetSpecifiedName()]; ok {
			return hint
		}
	}
	return cmd.CommandPath() + " --help lists its flags"
}
