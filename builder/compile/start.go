package compile

import (
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/buildrules"
)

const procfile = "Procfile"

// ParseProcfile returns a Procfile's commands, keyed by process type. main is the type that a container
// should start: "web" if present, or else the only type other than "release". If neither applies, main is
// empty.
func ParseProcfile(text string) (commands map[string]string, main string) {
	return buildrules.ParseProcfile(text)
}

// procfileCommand returns the Procfile's start command, or "" if there is no readable one.
func procfileCommand(src sourceFiles) string {
	data, _ := src.read(procfile)
	commands, main := ParseProcfile(string(data))
	return commands[main]
}

var (
	assignments  = regexp.MustCompile(`^(\w+=[^\s'"\\]*\s+)*`)
	plainProgram = regexp.MustCompile(`^[\w./-]*\w(\s|$)`)
	portVariable = regexp.MustCompile(`\$(PORT\b|\{PORT\})`)
)

func needsShell(command string) bool {
	return strings.ContainsAny(command, "|&;<>()$`\\\"'*?[#~\n") || assignments.FindString(command) != "" || strings.HasPrefix(command, "exec ")
}

// commandToEntrypoint converts a shell command to a container entrypoint. Where possible, the program runs
// directly or through exec, so that it receives the stop signal and the container's arguments.
func commandToEntrypoint(command string) []string {
	command = strings.TrimSpace(command)
	if !needsShell(command) {
		return strings.Fields(command)
	}
	head, last := "", command
	if before, after, ok := cutLast(command, "&&"); ok && !strings.ContainsAny(before, "'\"`(#\\") {
		head, last = before+"&& ", strings.TrimSpace(after)
	}
	variables := assignments.FindString(last)
	if program := last[len(variables):]; !strings.ContainsAny(last, "|&;#`\n") && !strings.Contains(variables, "(") && plainProgram.MatchString(program) {
		command = head + variables + "exec " + strings.TrimPrefix(program, "exec ") + ` "$@"`
	}
	return []string{"/bin/sh", "-c", command, "sh"}
}

// setStartCommand sets the bundle's entrypoint from a shell command. If the command uses $PORT, as Procfile
// commands often do, PORT defaults to 8080.
func (p *Product) setStartCommand(command string) {
	p.Entrypoint = commandToEntrypoint(command)
	if portVariable.MatchString(command) {
		p.Env = append(p.Env, "PORT=8080")
	}
}

var interpreted = regexp.MustCompile(`^(?:node|python[\d.]*)\s+(?:(?:--[\w-]+=\S+|-u)\s+)*([\w.][\w./-]*)(?:\s|$)`)

// scriptFileInCommand returns the script in a command such as "node server.js", or "" for any other form.
func scriptFileInCommand(command string) string {
	if m := interpreted.FindStringSubmatch(assignments.ReplaceAllString(command, "")); m != nil {
		return m[1]
	}
	return ""
}
