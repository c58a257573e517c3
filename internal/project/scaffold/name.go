package scaffold

import (
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/mod/modfile"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

var (
	majorVersion = regexp.MustCompile(`^v\d+$`)
	leadingName  = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*`)
)

// UnversionedName suggests a module name for a Go project whose directory is named after a major version,
// such as v2. The name comes from go.mod: "shop" for example.org/shop/v2 or shop.example/v2. For any other
// directory it returns "".
func UnversionedName(dir string) string {
	dir, err := filepath.Abs(dir)
	if err != nil || !majorVersion.MatchString(filepath.Base(dir)) {
		return ""
	}
	data, err := buildrules.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		return ""
	}
	name := path.Base(strings.TrimSuffix(modfile.ModulePath(data), "/"+filepath.Base(dir)))
	return leadingName.FindString(strings.ToLower(strings.ReplaceAll(name, "_", "-")))
}

// goModuleName returns the last element of the module path in a go.mod, without its major version.
func goModuleName(goMod string) string {
	name := modfile.ModulePath([]byte(goMod))
	if majorVersion.MatchString(path.Base(name)) {
		name = path.Dir(name)
	}
	return path.Base(name)
}
