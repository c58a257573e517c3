package compile

import (
	"regexp"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/textfile"
)

const procfile = "Procfile"

// ParseProcfile returns a Procfile's commands, keyed by process type. main is the type that a container
// should start: "web" if present, or else the only type other than "release". If neither applies, main is
// empty.
func ParseProcfile(text string) (commands map[string]string, main string) {
	file := format.ParseProcfile(textfile.Decode([]byte(text)))
	return file.Commands(), file.Main()
}

// procfileCommand returns the Procfile's start command, or "" if there is no readable one.
func procfileCommand(src sourceFiles) string {
	data, _ := src.read(procfile)
	commands, main := ParseProcfile(string(data))
	return commands[main]
}

var portVariable = regexp.MustCompile(`\$(PORT\b|\{PORT\})`)

// setStartCommand sets the bundle's entrypoint from a shell command. If the command uses $PORT, as Procfile
// commands often do, PORT defaults to 8080.
func (p *Product) setStartCommand(command string) {
	p.Entrypoint = buildrules.Entrypoint(command)
	if portVariable.MatchString(command) {
		p.Env = append(p.Env, "PORT=8080")
	}
}

var interpreted = regexp.MustCompile(`^(?:node|python[\d.]*)\s+(?:(?:--[\w-]+=\S+|-u)\s+)*([\w.][\w./-]*)(?:\s|$)`)

// scriptFileInCommand returns the script in a command such as "node server.js", or "" for any other form.
func scriptFileInCommand(command string) string {
	_, command = buildrules.CutAssignments(command)
	if m := interpreted.FindStringSubmatch(command); m != nil {
		return m[1]
	}
	return ""
}
