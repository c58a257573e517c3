package buildrules

import (
	"encoding/json"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/textfile"
)

// Workspace holds the patterns of the member directories of an npm, pnpm, Yarn or Bun workspace.
type Workspace []string

// ReadWorkspace returns nil if a directory is not the root of a workspace. read returns one of its files, or "".
func ReadWorkspace(read func(name string) string) Workspace {
	// The package manager reports an invalid file.
	var listed struct{ Packages []string }
	if _ = yaml.Unmarshal([]byte(read("pnpm-workspace.yaml")), &listed); listed.Packages != nil {
		return listed.Packages
	}
	var pkg struct{ Workspaces json.RawMessage }
	_ = json.Unmarshal(textfile.ToUTF8([]byte(read("package.json"))), &pkg)
	if json.Unmarshal(pkg.Workspaces, &listed.Packages) != nil {
		_ = json.Unmarshal(pkg.Workspaces, &listed)
	}
	return listed.Packages
}

var globToRegexp = strings.NewReplacer(`\*\*/`, `(.*/)?`, `/\*\*`, `(/.*)?`, `\*\*`, `.*`, `\*`, `[^/]*`)

// Has reports whether a directory, relative to the root, matches the patterns.
func (w Workspace) Has(dir string) (found bool) {
	for _, pattern := range w {
		pattern, excludes := strings.CutPrefix(pattern, "!")
		if matches, _ := regexp.MatchString("^"+globToRegexp.Replace(regexp.QuoteMeta(path.Clean(pattern)))+"$", dir); matches {
			found = !excludes
		}
	}
	return found && !strings.Contains(dir, "node_modules/")
}

// MemberArg is the build argument that names the workspace member which a generated Dockerfile builds.
const MemberArg = "APP"
