package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/files"
)

var mainWithArguments = regexp.MustCompile(`\bMain\(\s*[^)\s]`)

// HasPlugins reports whether the controller in a repository from [Assemble] passes plugins to controller.Main.
func HasPlugins(ctx context.Context, repository string) (bool, error) {
	if !files.Exists(repository) {
		return false, nil
	}
	repository, err := filepath.Abs(repository)
	if err != nil {
		return false, err
	}
	dir, err := os.MkdirTemp("", "mesh-source-")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(dir)
	head, err := clone.Get(ctx, clone.Request{Repository: repository, Ref: mainBranch, Directory: dir, AllowLocal: true})
	if err != nil {
		return false, fmt.Errorf("read Mesh's source in %s: %w", repository, err)
	}
	defer head.Close()
	text, err := head.Read("modules/controller/cmd/mesh-controller/main.go")
	if errors.Is(err, clone.ErrNotFound) {
		return false, nil
	}
	return mainWithArguments.Match(text), err
}
