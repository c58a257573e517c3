package snapshot

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/internal/textfile"
)

// checkIgnoreFiles refuses a .gitignore or .dockerignore whose patterns have no effect, because a deploy would publish the files that
// it lists. Windows PowerShell writes such a file with ">" and ">>".
func checkIgnoreFiles(files map[string]worktree.File) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		base := path.Base(name)
		if base != ".dockerignore" && base != ".gitignore" {
			continue
		}
		text, err := files[name].Read(upload.PartBytes)
		if err != nil {
			return err
		}
		isUnreadable := bytes.Contains(text, []byte{0}) || textfile.HasCRLineEnds(text)
		if isUnreadable && (base == ".dockerignore" || hasUntrackedFile(files, path.Dir(name))) {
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
