package buildrules

import (
	"regexp"
	"strings"
)

var procfileLine = regexp.MustCompile(`^([\w-]+)\s*:\s*(\S.*)$`)

// ParseProcfile returns a Procfile's commands, keyed by process type. main is the type that a container
// should start: "web" if present, or else the only type other than "release". If neither applies, main is
// empty.
func ParseProcfile(text string) (commands map[string]string, main string) {
	commands = map[string]string{}
	var types []string
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		if m := procfileLine.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			commands[m[1]] = m[2]
			if m[1] != "release" {
				types = append(types, m[1])
			}
		}
	}
	if commands["web"] != "" {
		return commands, "web"
	}
	if len(types) == 1 {
		return commands, types[0]
	}
	return commands, ""
}

// MainProcessID is the ID of the container that runs a generated module's main process.
const MainProcessID = "server"

// ProcessID returns the ID of the container or job that runs one of the other processes.
func ProcessID(name string) string {
	id := strings.Trim(strings.ReplaceAll(strings.ToLower(name), "_", "-"), "-")
	if id == MainProcessID {
		return id + "-process"
	}
	return id
}
