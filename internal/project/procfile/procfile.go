// Package procfile converts the lines of a Procfile to containers and jobs. A launch uses it to draft a module, and every build
// uses it again, so that an edit of the file takes effect.
package procfile

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/schema"
)

// The process names with a fixed meaning.
const Web, Release = format.Web, format.Release

var validID = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

// Parse returns the commands by process name. Unlike [format.ParseProcfile], it refuses a line that would not run.
func Parse(text string) (map[string]string, error) {
	file := format.ParseProcfile(text)
	ids := map[string]bool{}
	for _, process := range file {
		id := buildrules.ProcessID(process.Name)
		switch {
		case process.Name == "":
			return nil, fmt.Errorf("line %d of the Procfile is not NAME: COMMAND; correct it, or start it with #", process.Line)
		case !validID.MatchString(id):
			return nil, fmt.Errorf("line %d of the Procfile has an invalid name; start it with a letter, and use at most 63 characters", process.Line)
		case ids[id]:
			return nil, fmt.Errorf("line %d of the Procfile repeats the process %s; give it another name", process.Line, process.Name)
		}
		ids[id] = true
	}
	return file.Commands(), nil
}

// IsOneOff reports whether a process of this name usually exits, and would fail a release as a container.
func IsOneOff(name string) bool {
	return slices.Contains([]string{"console", "shell", "rake", "migrate", "seed", "postdeploy"}, name)
}

// NewResource returns the container or job of a process, without a command. It has the data and limits of main. language
// is that of main's bundle, or empty for a Dockerfile, which may have its own init process.
func NewResource(name, language string, oneOff bool, main schema.Resource) schema.Resource {
	r := schema.Resource{
		ID: buildrules.ProcessID(name), Type: schema.TypeJob, Artifact: main.Artifact, Mounts: main.Mounts, User: main.User,
		EnvFiles: main.EnvFiles, EnvFileFormat: main.EnvFileFormat, Files: main.Files, WorkingDir: main.WorkingDir,
		Networks: main.Networks, DNS: main.DNS, ExtraHosts: main.ExtraHosts, Limits: main.Limits, Ulimits: main.Ulimits, Groups: main.Groups,
		Capabilities: main.Capabilities, DropCapabilities: main.DropCapabilities, SecurityOptions: main.SecurityOptions,
		ReadOnly: main.ReadOnly, Tmpfs: main.Tmpfs, ShmSize: main.ShmSize,
	}
	if name == Release {
		r.When = Release
	} else if !oneOff {
		r.Type = schema.TypeContainer
		r.Init = language != ""
	}
	return r
}

// Entrypoint converts a shell command for the image of a bundle's language, or of a Dockerfile if that is empty. The command
// before, if any, runs first.
func Entrypoint(language, packageJSON, before, command string) []string {
	command = buildrules.CutComment(command)
	switch language {
	case buildrules.Node:
		pkg := parsePackage(packageJSON)
		command = cmp.Or(buildrules.NodeCommand(command, pkg.Scripts, pkg.AllDependencies()), command)
	case buildrules.Python:
		command = buildrules.PythonCommand(command)
	}
	if before != "" {
		command = buildrules.CutComment(before) + " && " + command
	}
	return buildrules.Entrypoint(command)
}

func parsePackage(text string) (pkg format.PackageJSON) {
	_ = format.ParseJSON(text, &pkg) // the build reports an invalid file
	return pkg
}

// Escape returns words that a resource passes on literally.
func Escape(words []string) (escaped []string) {
	for _, word := range words {
		escaped = append(escaped, schema.Escape(word))
	}
	return escaped
}

// IsCompiled reports whether the image of a language's bundle has one program and no shell.
func IsCompiled(language string) bool {
	return language == buildrules.Go || language == buildrules.Rust
}

// SetArguments gives a compiled program the arguments and variables of a command. port replaces $PORT.
func SetArguments(r *schema.Resource, command, port string) error {
	command = buildrules.CutComment(command)
	assignments, rest := buildrules.CutAssignments(strings.NewReplacer("$PORT", port, "${PORT}", port).Replace(command))
	words := strings.Fields(withoutToolchain(rest))
	if len(words) == 0 || buildrules.NeedsShell(rest) || strings.Contains(strings.Join(assignments, ""), "$") || path.Ext(words[0]) == ".sh" {
		return fmt.Errorf("%.80q needs a shell, which the image of a compiled program lacks; simplify the command, or add a Dockerfile", command)
	}
	for _, assignment := range assignments {
		name, value, _ := strings.Cut(assignment, "=")
		setEnv(r, name, value)
	}
	r.Command = words[1:]
	return nil
}

// setEnv replaces the resource's map, which its copies share.
func setEnv(r *schema.Resource, name, value string) {
	env := map[string]string{}
	maps.Copy(env, r.Env)
	env[name], r.Env = value, env
}

var toolchainRun = regexp.MustCompile(`^go run +|^cargo run( +--release)?( +--( |$))?`)

// withoutToolchain replaces "go run PACKAGE" and "cargo run" with a word for the program.
func withoutToolchain(command string) string {
	if strings.HasPrefix(command, "cargo ") {
		return toolchainRun.ReplaceAllString(command, ". ")
	}
	return toolchainRun.ReplaceAllString(command, "")
}

// ProgramName returns the compiled program that a command runs.
func ProgramName(command string) string {
	_, command = buildrules.CutAssignments(command)
	program, _, _ := strings.Cut(withoutToolchain(command), " ")
	return path.Base(program)
}
