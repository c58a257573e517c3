package cmdline

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Guesses maps commands and flags that people know from other tools, and that have no exact equivalent, to a hint.
var Guesses = map[string]string{
	"mesh ls":             "mesh module ls lists modules, mesh node ls nodes, and mesh ps containers",
	"mesh list":           "mesh module ls lists modules, mesh node ls nodes, and mesh ps containers",
	"mesh get":            "mesh module ls lists modules, mesh node ls nodes, and mesh ps containers",
	"mesh describe":       "mesh module show MODULE describes a module, and mesh node show NODE a node",
	"mesh inspect":        "mesh module show MODULE describes a module, and mesh node show NODE a node",
	"mesh show":           "mesh module show MODULE describes a module, and mesh node show NODE a node",
	"mesh shell":          "mesh exec -it MODULE -- sh opens a shell in a container",
	"mesh up":             "mesh deploy MODULE builds and starts a module, and mesh launch creates one",
	"mesh down":           "mesh stop MODULE stops a module's replicas",
	"mesh init":           "mesh module init creates a module.json, mesh launch also deploys it, and mesh-genesis install creates a mesh",
	"mesh login":          "mesh dashboard signs you in to the dashboard; the CLI reads its token from the file that --context names",
	"mesh restore":        "mesh-genesis restore or mesh setup --recover recovers the mesh; mesh backup restore MODULE returns to a backup, and mesh rollback MODULE to a release",
	"mesh unplace":        "mesh place MODULE --replicas 0 removes a placed module from all nodes",
	"mesh rollout status": "mesh status MODULE shows a deploy in progress, and mesh rollout ls lists background pushes",
	"mesh rollout undo":   "mesh rollback MODULE returns to the previous release",
	"mesh builds ls":      "mesh builds lists the builds",
	"mesh builds list":    "mesh builds lists the builds",
	"mesh node add":       "mesh node invite NODE prints the command with which a machine joins",
	"mesh plugin rm":      "mesh-genesis plugin rm removes a plugin, and mesh plugin forget NAME accepts that one is missing",
	"mesh registry rm":    "mesh registry unmap removes an imported image's name, and mesh registry retain deletes old builds",
	"mesh logs -a":        "name the module as an argument: mesh logs MODULE",
	"mesh logs --app":     "name the module as an argument: mesh logs MODULE",
	"mesh logs -n":        "mesh logs MODULE --tail N prints the last lines",
	"mesh tail":           "mesh logs MODULE -f follows a module's output",
	"mesh details":        "mesh status shows what is healthy, and mesh ps lists the containers",
	"mesh open":           "mesh route ls lists the addresses of modules, and mesh dashboard opens the dashboard",
	"mesh whoami":         "Mesh has no such command; mesh operator ls lists the operators, and the file that --context names holds your token",
	"mesh pg":             "mesh database ls lists the databases, and mesh database shell MODULE opens a prompt",
	"mesh psql":           "mesh database ls lists the databases, and mesh database shell MODULE opens a prompt",
	"mesh module create":  "mesh launch deploys a directory, repository or image as a new module",
	"mesh env set":        "mesh env manages environments; mesh config set MODULE NAME=VALUE sets a variable",
	"mesh env unset":      "mesh env manages environments; mesh config unset MODULE NAME removes a variable",
	"mesh job add":        "declare the job in module.json, and run mesh deploy MODULE",
	"mesh build --push":   "mesh deploy MODULE builds a module and deploys it",

	"mesh deploy --dry-run":   "without -y, a deploy shows its plan and asks; mesh plan MODULE shows that of the last build",
	"mesh maintenance":        maintenanceHint,
	"mesh module maintenance": maintenanceHint,
	"mesh rename":             renameHint,
	"mesh module rename":      renameHint,
}

const (
	maintenanceHint = "mesh stop MODULE shows visitors a maintenance page until mesh start MODULE; mesh node drain NODE empties a node"
	renameHint      = "a module's data is stored under its name: deploy it under the new one, and copy the data with " +
		"mesh backup restore NEW --from-module OLD --with-secrets; for another address only, run mesh domain add MODULE HOST"
)

// commonVerb matches words that are more likely a guessed command than the name of a module.
var commonVerb = regexp.MustCompile(`^(add|create|new|get|set|show|edit|update|delete|remove|rm|start|stop|download|upload|export|import)$`)

// suggestCommand returns a hint for a subcommand that parent does not have.
func suggestCommand(parent *cobra.Command, name string) string {
	if hint, ok := Guesses[parent.CommandPath()+" "+name]; ok {
		return hint
	}
	if group, rest, joined := strings.Cut(name, ":"); joined {
		return suggestJoinedCommand(parent, group, rest)
	}
	if top := FindSubcommand(parent.Root(), name); top != nil && parent.CommandPath() == "mesh module" {
		return "did you mean " + top.CommandPath() + "?"
	}
	similar := commandsOneLevelDown(parent, name)
	if len(similar) == 0 {
		similar = misspeltCommands(parent, name)
	}
	switch {
	case len(similar) > 0:
		return "did you mean " + strings.Join(similar, ", or ") + "?"
	case listsOneModule(parent) && MayNameModule(name) && !commonVerb.MatchString(name):
		return fmt.Sprintf("for a module of that name, run %s ls %s; %[1]s --help lists the available commands", parent.CommandPath(), name)
	case parent.HasParent():
		return parent.CommandPath() + " --help lists the available commands"
	}
	return "mesh help all lists the available commands"
}

// listsOneModule reports whether a group has a command `ls MODULE`, which other tools write as `config MODULE`.
func listsOneModule(group *cobra.Command) bool {
	list := FindSubcommand(group, "ls")
	return list != nil && slices.Contains(ParseSynopsis(list).PlaceholdersAt(0), "MODULE")
}

// suggestJoinedCommand returns a hint for a command in Heroku's style, such as secrets:set or ps:scale.
func suggestJoinedCommand(parent *cobra.Command, groupName, name string) string {
	group := FindSubcommand(parent, groupName)
	if group == nil {
		return suggestCommand(parent, groupName)
	}
	if !group.HasSubCommands() {
		group = parent
	}
	if cmd := FindSubcommand(group, name); cmd != nil {
		return "did you mean " + cmd.CommandPath() + "?"
	}
	return suggestCommand(group, name)
}

// suggestArgs returns a hint for arguments that cmd has refused, or "" if they are not in another tool's form.
func suggestArgs(cmd *cobra.Command, args []string) string {
	var words []string
	switch path, dash := cmd.CommandPath(), cmd.ArgsLenAtDash(); {
	case path == "mesh secret give" && slices.ContainsFunc(args, IsAssignment):
		return "pass the value on standard input: printf %s VALUE | mesh secret give MODULE NAME, or run mesh config set MODULE NAME=VALUE"
	case path == "mesh exec" && dash < 0 && len(args) > 1, path == "mesh run" && dash == 1 && len(args) > 1:
		words = slices.Concat([]string{"exec", args[0], "--"}, args[1:])
	case path == "mesh scale" && len(args) == 3 && args[0] == "count":
		words = []string{"scale", args[2], args[1]}
	case path == "mesh rollback" && len(args) == 2:
		return "name the target with --to: mesh rollback " + args[0] + " --to v" + strings.TrimPrefix(args[1], "v") + " for a version in mesh history " + args[0]
	default:
		return ""
	}
	return "did you mean mesh " + strings.Join(words, " ") + "?"
}

// IsAssignment reports whether an argument has the form NAME=VALUE.
func IsAssignment(arg string) bool { return strings.Contains(arg, "=") }

// RefuseSecretValueInArgs makes `mesh secret set MODULE NAME=VALUE` a usage error that does not repeat the value.
func RefuseSecretValueInArgs(root *cobra.Command) {
	give := FindSubcommand(FindSubcommand(root, "secret"), "give")
	give.Args = cobra.MatchAll(func(_ *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, IsAssignment) {
			return errors.New("a secret's value cannot be an argument")
		}
		return nil
	}, give.Args)
}

// commandsOneLevelDown finds, for example, `mesh node drain` for `mesh drain`. It returns nothing for a name that
// many groups have.
func commandsOneLevelDown(parent *cobra.Command, name string) (paths []string) {
	for _, group := range parent.Commands() {
		if cmd := FindSubcommand(group, name); cmd != nil && cmd.IsAvailableCommand() {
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
		dashes := " --"
		if unknown.GetSpecifiedShortnames() != "" {
			dashes = " -"
		}
		if hint, ok := Guesses[cmd.CommandPath()+dashes+unknown.GetSpecifiedName()]; ok {
			return hint
		}
	}
	if !cmd.HasParent() {
		return "mesh help all lists the global flags"
	}
	return cmd.CommandPath() + " --help lists its flags"
}
