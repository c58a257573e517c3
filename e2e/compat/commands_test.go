//go:build compat

package compat

import (
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// removedFlags lists the flags of release 0.6 whose removal the changelog describes, by program.
var removedFlags = map[string][]string{"mesh-builder": {"trust"}}

// The test reads the commands from the reference pages of release 0.6, and runs this checkout's programs with --help. The
// current pages would not do, because they omit deprecated commands and flags, which still work.
func TestReleasedCommandsAndFlagsRemain(t *testing.T) {
	t.Setenv("MESH_CONTEXT", filepath.Join(t.TempDir(), "missing")) // mesh would ask a controller about an unknown command
	help := helpTexts{}
	commands := releasedCommands(t, testenv.ReleasedCheckout(t, testenv.Version6))
	if len(commands["mesh deploy"]) == 0 {
		t.Fatalf("found %d commands, and no flag of mesh deploy", len(commands))
	}
	for _, command := range slices.Sorted(maps.Keys(commands)) {
		// For an unknown subcommand, cobra prints the help of its parent.
		words := strings.Fields(command)
		if len(words) > 1 && help.of(t, command) == help.of(t, strings.Join(words[:len(words)-1], " ")) {
			t.Errorf("%s was removed", command)
			continue
		}
		for _, flag := range removedFlags[words[0]] {
			delete(commands[command], flag)
		}
		assertFlagsRemain(t, command, commands[command], help.of(t, command))
	}
}

func assertFlagsRemain(t *testing.T, command string, released map[string]flagSyntax, help string) {
	t.Helper()
	current := parseFlags(help)
	for name, was := range released {
		is, listed := current[name]
		switch {
		case !listed: // hidden, deprecated or removed
			if out, err := runHelp(t, command, "--"+name+"="+was.sampleValue()); err != nil {
				t.Errorf("%s does not accept --%s: %v\n%s", command, name, err, out)
			}
		case was.shorthand != "" && is.shorthand != was.shorthand:
			t.Errorf("shorthand of %s --%s = %q, want %q", command, name, is.shorthand, was.shorthand)
		case (is.value == "") != (was.value == ""):
			t.Errorf("value of %s --%s = %q, want %q", command, name, is.value, was.value)
		}
	}
}

// flagSyntax is a flag as the help lists it.
type flagSyntax struct {
	shorthand string
	value     string // the type or a placeholder; empty for a boolean
}

func (f flagSyntax) sampleValue() string {
	switch {
	case f.value == "duration":
		return "1s"
	case f.value == "stringToString", strings.Contains(f.value, "="):
		return "key=value"
	}
	return "1" // also a valid boolean
}

// flagLine matches the start of a flag's line, as printed by pflag or by the standard library's flag.
var flagLine = regexp.MustCompile(`(?m)^(?:  -(\w), --| {6}--|  -)(\w[\w-]+)(?: (\S+))?`)

func parseFlags(text string) map[string]flagSyntax {
	flags := map[string]flagSyntax{}
	for _, match := range flagLine.FindAllStringSubmatch(text, -1) {
		flags[match[2]] = flagSyntax{shorthand: match[1], value: match[3]}
	}
	return flags
}

var (
	programHeading = regexp.MustCompile(`^# mesh(-\w+)?\n`)
	commandHeading = regexp.MustCompile(`(?m)^##? mesh.*$`)
	globalFlags    = regexp.MustCompile("(?:Global flags|Every command takes):\n\n```[^`]+```")
)

// releasedCommands returns the flags of each command of a release, by names such as "mesh node ls".
func releasedCommands(t *testing.T, dir string) map[string]map[string]flagSyntax {
	t.Helper()
	var text string
	for _, page := range listFiles(t, dir, "docs/reference/*.md") {
		if content := readFile(t, dir, page); programHeading.MatchString(content) {
			text += content
		}
	}
	commands, inherited := map[string]map[string]flagSyntax{}, map[string]string{}
	sections := commandHeading.Split(text, -1)[1:]
	for i, heading := range commandHeading.FindAllString(text, -1) {
		command := strings.TrimLeft(heading, "# ")
		program := strings.Fields(command)[0]
		inherited[program] += globalFlags.FindString(sections[i]) + "\n"
		if commands[command] == nil {
			commands[command] = map[string]flagSyntax{}
		}
		maps.Copy(commands[command], parseFlags(inherited[program]+sections[i]))
	}
	return commands
}

// helpTexts caches the help of this checkout's commands.
type helpTexts map[string]string

func (h helpTexts) of(t *testing.T, command string) string {
	t.Helper()
	if _, found := h[command]; !found {
		h[command], _ = runHelp(t, command) // mesh-buildkit prints its usage as an error
	}
	return h[command]
}

// runHelp runs a command of this checkout with flags and --help, so that it only parses the flags.
func runHelp(t *testing.T, command string, flags ...string) (string, error) {
	t.Helper()
	words := strings.Fields(command)
	program := testenv.Program(t, filepath.Join(repositoryRoot(t), "cmd", words[0]))
	out, err := exec.CommandContext(t.Context(), program, slices.Concat(words[1:], flags, []string{"--help"})...).CombinedOutput()
	return string(out), err
}
