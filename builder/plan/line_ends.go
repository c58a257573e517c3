package plan

import (
	"bytes"
	"fmt"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/shortlist"
)

// LineEndWarnings names the scripts that Linux cannot start, because it takes a CR for part of the interpreter's name.
func (m Module) LineEndWarnings() []string {
	const maxFirstLine = 256
	entries, _ := m.Files.Entries(m.Path) // Module.Check reports errors in the files that matter
	var scripts []string
	for _, entry := range entries {
		if entry.Kind != archive.File && entry.Kind != archive.Executable {
			continue
		}
		start, _ := worktree.File{Open: entry.Open}.Read(maxFirstLine)
		if line, _, _ := bytes.Cut(start, []byte("\n")); bytes.HasPrefix(line, []byte("#!/")) && bytes.HasSuffix(line, []byte("\r")) {
			scripts = append(scripts, entry.Name)
		}
	}
	if scripts == nil {
		return nil
	}
	return []string{fmt.Sprintf(`scripts with Windows line ends (CRLF) fail with "no such file or directory": %s; save them with LF`,
		shortlist.Join(scripts, ", ", 5))}
}
