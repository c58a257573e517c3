package buildrules

import (
	"regexp"
	"strings"
)

var (
	assignments  = regexp.MustCompile(`^(\w+=[^\s'"\\]*\s+)*`)
	plainProgram = regexp.MustCompile(`^[\w./-]*\w(\s|$)`)
)

// CutAssignments separates a shell command from its leading NAME=value words.
func CutAssignments(command string) (variables []string, rest string) {
	prefix := assignments.FindString(command)
	return strings.Fields(prefix), command[len(prefix):]
}

// NeedsShell reports whether a command is more than a list of words.
func NeedsShell(command string) bool {
	return strings.ContainsAny(command, "|&;<>()$`\\\"'*?[#~\n") || assignments.FindString(command) != "" || strings.HasPrefix(command, "exec ")
}

// CutComment removes a trailing comment from a shell command of one line.
func CutComment(command string) string {
	if strings.Contains(command, "\n") {
		return command
	}
	var closing byte // the character that ends the current quotation
	for i := 0; i < len(command); i++ {
		switch c := command[i]; {
		case c == '\\' && closing != '\'':
			i++
		case closing != '\'' && strings.HasPrefix(command[i:], "$("): // quotations nest from here on
			return command
		case closing != 0:
			if c == closing {
				closing = 0
			}
		case c == '\'' || c == '"' || c == '`':
			closing = c
		case strings.HasPrefix(command[i:], "${"):
			closing = '}'
		case (c == ' ' || c == '\t') && strings.HasPrefix(strings.TrimLeft(command[i:], " \t"), "#"):
			return command[:i]
		}
	}
	return command
}

// Entrypoint converts a shell command to a container entrypoint. Where possible, the program runs directly or through exec, so
// that it receives the container's arguments, and the stop signal even if the host does not supervise it.
func Entrypoint(command string) []string {
	command = CutComment(strings.TrimSpace(command))
	if !NeedsShell(command) {
		return strings.Fields(command)
	}
	head, last := "", command
	if i := strings.LastIndex(command, "&&"); i >= 0 && !strings.ContainsAny(command[:i], "'\"`(#\\") {
		head, last = command[:i]+"&& ", strings.TrimSpace(command[i+len("&&"):])
	}
	variables := assignments.FindString(last)
	if program := last[len(variables):]; !strings.ContainsAny(last, "|&;#`\n") && !strings.Contains(variables, "(") && plainProgram.MatchString(program) {
		command = head + variables + "exec " + strings.TrimPrefix(program, "exec ") + ` "$@"`
	}
	return []string{"/bin/sh", "-c", command, "sh"}
}

// scriptCall matches a command that runs a package.json script, such as "yarn run serve". Group 1 captures
// any preceding shell separator and variable assignments; group 2 captures the script name.
var scriptCall = regexp.MustCompile(`((?:^|[&;|]\s*)(?:\w+=[^\s&;|]*\s+)*)(?:npm|pnpm|yarn)\s+(?:run\s+|run-script\s+)?([\w:.-]+)`)

// NodeCommand adapts a command to the image of a Node bundle. It returns "" for a missing start script.
//
// A command that only runs a script, such as "npm run NAME", is replaced by the text of script NAME, so that
// the stop signal reaches the application rather than npm.
//
// Calls that run a script with pnpm or Yarn are rewritten to use npm, because base images have neither pnpm
// nor a current Yarn.
func NodeCommand(command string, scripts, dependencies map[string]string) string {
	var parts []string
	for range len(scripts) + 1 { // bounded, because scripts may call each other in a cycle
		m := scriptCall.FindStringSubmatch(command)
		if m == nil || m[0] != command || m[1] != "" {
			break
		}
		script := strings.TrimSpace(scripts[m[2]])
		if script == "" && m[2] == "start" {
			return ""
		}
		if script == "" {
			break
		}
		if before := scripts["pre"+m[2]]; before != "" {
			parts = append(parts, before)
		}
		command = script
	}
	return scriptCall.ReplaceAllStringFunc(strings.Join(append(parts, command), " && "), func(call string) string {
		m := scriptCall.FindStringSubmatch(call)
		switch {
		case strings.HasPrefix(call[len(m[1]):], "npm"):
			return call
		case scripts[m[2]] != "":
			return m[1] + "npm run " + m[2] + " --"
		case m[2] == "exec":
			return m[1]
		case m[2] == "node" || dependencies[m[2]] != "":
			return m[1] + m[2]
		}
		return call
	})
}

var environmentRunner = regexp.MustCompile(`\b(uv|poetry|pipenv) run\s+(--(frozen|locked|no-sync|no-dev)?\s+)*`)

// PythonCommand adapts a command to the image of a Python bundle, which has no virtual environment.
func PythonCommand(command string) string {
	command = environmentRunner.ReplaceAllString(command, "")
	if program, _, _ := strings.Cut(command, " "); strings.HasSuffix(program, ".py") {
		return "python3 " + command
	}
	return command
}
