package compile

import (
	"path"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

const severalPrograms = "the bundle has several programs"

// productFromBinaries creates a bundle from compiled executables. If there is only one executable, it becomes
// the entrypoint. Otherwise the Procfile selects the entrypoint.
func productFromBinaries(collected []archive.Entry, src sourceFiles, remedy, emptyMessage string) (Product, error) {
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
	if words := strings.Fields(command); len(words) > 0 && !buildrules.NeedsShell(command) && newSourceFiles(p.Entries).hasFile(path.Base(words[0])) {
		p.Entrypoint = append([]string{"/" + path.Base(words[0])}, words[1:]...)
	} else {
		p.Unclear = severalPrograms
	}
	return p, nil
}

// programCall matches a shell command up to the program's arguments, such as "A=1 go run ./cmd/x".
var programCall = regexp.MustCompile(`^(\w+=\S*\s+)*(exec\s+)?(go run\s+(-\S+\s+)*\S+|cargo run.*?(\s--\s|$)|\S+)\s*`)

// checkProcfileArguments refuses a Procfile that passes arguments to a bundle's only executable, which would start without them.
func checkProcfileArguments(src sourceFiles, o Options) error {
	if !o.Container || o.OwnStart || o.OwnArgs || programCall.ReplaceAllString(procfileCommand(src), "") == "" {
		return nil
	}
	return fault.Failed(ReasonSource, `put them in the container's "command", or add "procfile" to module.json`,
		"the program would start without the arguments in the Procfile")
}

// withRuntimeFiles adds the source files that match patterns to the bundle. It sets the working directory to
// the bundle's root, so that its programs can open those files by relative path.
func withRuntimeFiles(p Product, src sourceFiles, patterns []string) (Product, error) {
	if len(patterns) == 0 {
		return p, nil
	}
	files := src.matchingFiles(patterns...)
	for _, program := range p.Entries {
		if files.hasFileOrDir(program.Name) {
			return p, fault.Failed(ReasonSource, "rename one of them, or use a Dockerfile",
				`"files" includes %s, which is also the name of a program in the bundle`, program.Name)
		}
	}
	p.Entries, p.WorkingDir = append(p.Entries, files.entries()...), "/"
	return p, nil
}
