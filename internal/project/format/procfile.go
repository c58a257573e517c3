package format

import (
	"regexp"
	"strings"
)

// The process names with a fixed meaning.
const Web, Release = "web", "release"

// Process is a line of a Procfile. Name and Command are empty if the line is not NAME: COMMAND.
type Process struct {
	Line          int
	Name, Command string
}

// Procfile holds the lines of a Procfile, without comments and empty lines.
type Procfile []Process

var procfileLine = regexp.MustCompile(`^([\w-]+)[\s\p{Zs}]*:(.*\S)$`)

// ParseProcfile parses a Procfile.
func ParseProcfile(text string) (file Procfile) {
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") {
			continue
		}
		process := Process{Line: i + 1}
		if m := procfileLine.FindStringSubmatch(line); m != nil {
			process.Name = ProcessName(m[1])
			process.Command = strings.TrimSpace(m[2])
		}
		file = append(file, process)
	}
	return file
}

// ProcessName returns [Web] and [Release] for any letter case, and other names as they are.
func ProcessName(written string) string {
	if name := strings.ToLower(written); name == Web || name == Release {
		return name
	}
	return written
}

// Commands returns the commands of the valid lines, by process.
func (f Procfile) Commands() map[string]string {
	commands := map[string]string{}
	for _, process := range f {
		if process.Name != "" {
			commands[process.Name] = process.Command
		}
	}
	return commands
}

// Main returns the process that an image starts: [Web], or else the only one besides [Release], or else "".
func (f Procfile) Main() string {
	commands := f.Commands()
	delete(commands, Release)
	for name := range commands {
		if name == Web || len(commands) == 1 {
			return name
		}
	}
	return ""
}
