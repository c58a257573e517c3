package compile

import (
	"path"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

const severalPrograms = "the bundle has several programs"

// productFromBinaries turns a compiler's output into a product. It starts the only program, or the one
// that the Procfile names.
func productFromBinaries(collected []archive.Entry, src source, remedy, emptyMessage string) (Product, error) {
	var p Product
	for _, e := range collected {
		if e.Kind != archive.Link && !strings.Contains(e.Name, "/") {
			e.Kind = archive.Executable
			p.Entries = append(p.Entries, e)
		}
	}
	switch len(p.Entries) {
	case 0:
		return p, fault.Failed(ReasonCompile, remedy, "%s", emptyMessage)
	case 1:
		p.Entrypoint = []string{"/" + p.Entries[0].Name}
		return p, nil
	}
	command := procfileCommand(src)
	if words := strings.Fields(command); len(words) > 0 && !needsShell(command) && newSource(p.Entries).has(path.Base(words[0])) {
		p.Entrypoint = append([]string{"/" + path.Base(words[0])}, words[1:]...)
	} else {
		p.Unclear = severalPrograms
	}
	return p, nil
}

// programCall matches a command up to the program's own arguments.
var programCall = regexp.MustCompile(`^(\w+=\S*\s+)*(exec\s+)?(go run\s+(-\S+\s+)*\S+|cargo run.*?(\s--\s|$)|\S+)\s*`)

// warnIgnoredArguments warns that a bundle's only program starts without the Procfile's
// arguments. Passing them would change the start command of existing bundles.
func (j *Job) warnIgnoredArguments(src source, o Options) {
	if o.Container && !o.OwnStart && !o.OwnArgs && programCall.ReplaceAllString(procfileCommand(src), "") != "" {
		j.Warnings = append(j.Warnings, `the Procfile's arguments are ignored because the bundle has one program; put them in the container's "command"`)
	}
}

// withFiles adds runtime files beside the programs, where relative paths find them.
func withFiles(p Product, src source, patterns []string) (Product, error) {
	if len(patterns) == 0 {
		return p, nil
	}
	files := src.match(patterns...)
	for _, program := range p.Entries {
		if files.contains(program.Name) {
			return p, fault.Failed(ReasonSource, "rename one of them, or use a Dockerfile",
				"files: %s is also the name of a program in the bundle", program.Name)
		}
	}
	p.Entries, p.WorkingDir = append(p.Entries, files.entries()...), "/"
	return p, nil
}
