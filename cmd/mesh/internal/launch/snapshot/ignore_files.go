package snapshot

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/internal/textfile"
)

// checkIgnoreFiles refuses a .gitignore or .dockerignore whose patterns have no effect, because a deploy would publish the files that
// it lists. Windows PowerShell writes such a file with ">" and ">>".
func checkIgnoreFiles(files map[string]worktree.File) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		meant := strings.TrimSuffix(name, ".txt") // Notepad adds it
		base := path.Base(meant)
		if base != ".dockerignore" && base != ".gitignore" {
			continue
		}
		if base == ".gitignore" && !hasUntrackedFile(files, path.Dir(name)) {
			continue
		}
		if _, exists := files[meant]; !exists && path.Dir(name) == "." { // elsewhere, it may be a template
			return fmt.Errorf("%s is not read, so the files that it lists would be deployed; run: mv %[1]s %s", name, meant)
		}
		if name != meant {
			continue
		}
		text, err := files[name].Read(upload.PartBytes)
		if err != nil {
			return err
		}
		if bytes.Contains(text, []byte{0}) || textfile.HasCRLineEnds(text) {
			return fmt.Errorf("%s has UTF-16 text or CR line ends, so the files that it lists would be deployed; save it as UTF-8 with LF", name)
		}
	}
	return nil
}

func hasUntrackedFile(files map[string]worktree.File, dir string) bool {
	for name, file := range files {
		if !file.Tracked && subpath.WithinRelative(name, dir) {
			return true
		}
	}
	return false
}
