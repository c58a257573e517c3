package project

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/schema"
)

// reviewFiles applies [format.Review] to a project's directory, and to the given directories in it.
func reviewFiles(top string, dirs ...string) (problems []string) {
	root, err := os.OpenRoot(top) // the project chose dirs, so they must not lead out of it
	if err != nil {
		return nil
	}
	defer root.Close()
	cleaned := []string{"."}
	for _, dir := range dirs {
		cleaned = append(cleaned, path.Clean(filepath.ToSlash(dir)))
	}
	slices.Sort(cleaned)
	for _, dir := range slices.Compact(cleaned) {
		entries, _ := fs.ReadDir(root.FS(), dir) // the check of the module reports a wrong path
		var names []string
		for _, entry := range entries {
			if !entry.IsDir() {
				names = append(names, entry.Name())
			}
		}
		read := func(name string) []byte {
			data, _ := buildrules.ReadFile(filepath.Join(top, dir, name)) // a link or a huge file is not reviewed
			return data
		}
		for _, problem := range format.Review(names, read) {
			problems = append(problems, strings.TrimPrefix(dir+"/", "./")+problem)
		}
	}
	return problems
}

// sourceDirectories returns the directories from which a module's artifacts are built.
func sourceDirectories(module *schema.Module) (dirs []string) {
	for _, a := range module.Artifacts {
		dirs = append(dirs, path.Join(a.Path, a.Package), a.Context, a.Args[buildrules.MemberArg])
	}
	return dirs
}

// withLikelyCauses adds hints, such as the results of reviewFiles, to a refusal.
func withLikelyCauses(err error, causes []string) error {
	if len(causes) == 0 {
		return err
	}
	if refusal, ok := errors.AsType[*schema.LaunchError](err); ok {
		refusal.Hints = slices.Concat(causes, refusal.Hints)
		return err
	}
	return fmt.Errorf("%w\n%s", err, strings.Join(causes, "\n"))
}
