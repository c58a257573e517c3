package source

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
)

// RequiredTools returns the programs that [Import] needs to import Mesh's source code from the given path or
// URL.
func RequiredTools(location string) []string {
	switch {
	case strings.Contains(location, "://"):
		return []string{"git"}
	case files.Exists(filepath.Join(location, "go.mod")):
		return []string{"git", "go"}
	}
	return nil
}

// Import copies Mesh's source into the local repository that the catalogue will watch. The source is a
// checkout, a bare repository or a remote URL. The edits apply only to a checkout. It returns the head commit.
func Import(ctx context.Context, l layout.Layout, location string, edits ...Edit) (string, error) {
	if strings.Contains(location, "://") {
		clone := l.Path("genesis", "source")
		if err := cloneSource(ctx, location, clone); err != nil {
			return "", err
		}
		location = clone
	}
	return importLocalSource(ctx, l, location, edits)
}

// importLocalSource creates the Git repository that Mesh's own modules are built from. If location is a Mesh
// checkout, [Assemble] creates the repository from it. Otherwise location must be the output of an earlier
// Assemble, and is copied.
func importLocalSource(ctx context.Context, l layout.Layout, location string, edits []Edit) (commit string, err error) {
	if files.Exists(filepath.Join(location, "go.mod")) {
		if err := CheckGo(ctx, location); err != nil {
			return "", fmt.Errorf("import a checkout of Mesh: %w; %s", err, RemedyGo)
		}
		return Assemble(ctx, location, l.SourceDir(), edits...)
	}
	bare, err := git.Directory(location)
	if err != nil {
		return "", fmt.Errorf("--source %s is neither a Mesh checkout nor a Git repository: %w", location, err)
	}
	return copyRepository(ctx, l, bare)
}

// copyRepository copies a bare git repository into the installation. It copies the objects before it updates
// the main branch, so that the copy stays valid for concurrent readers.
func copyRepository(ctx context.Context, l layout.Layout, bareRepo string) (string, error) {
	reader, err := git.New(git.Config{Dir: l.Path("genesis", "fetch")})
	if err != nil {
		return "", err
	}
	defer reader.Close()
	head, err := reader.LsRemote(ctx, bareRepo, "refs/heads/main", nil)
	if err != nil {
		return "", err
	}
	to := l.SourceDir()
	if err := fsutil.CopyChangedFiles(filepath.Join(bareRepo, "objects"), filepath.Join(to, "objects")); err != nil {
		return "", fmt.Errorf("copy Git objects from repository %s: %w", bareRepo, err)
	}
	if err := os.MkdirAll(filepath.Join(to, "refs", "heads"), 0o755); err != nil {
		return "", err
	}
	for name, text := range map[string]string{
		"HEAD": "ref: refs/heads/main\n", "config": "[core]\n\trepositoryformatversion = 0\n\tbare = true\n",
	} {
		if !files.Exists(filepath.Join(to, name)) {
			if err := os.WriteFile(filepath.Join(to, name), []byte(text), 0o644); err != nil {
				return "", err
			}
		}
	}
	return head.Commit, fsutil.WriteFile(filepath.Join(to, "refs", "heads", "main"), []byte(head.Commit+"\n"), 0o644)
}

// Modules lists the directories under modules/ in Mesh's source repository that the installer builds. The mesh builds an
// optional provider when a module needs it.
func Modules(ctx context.Context, l layout.Layout) ([]string, error) {
	return ModulesIn(ctx, l.SourceDir(), l.Path("genesis", "fetch"))
}

// ModulesIn is like [Modules], for a repository outside an installation. It writes temporary files to workDir.
func ModulesIn(ctx context.Context, repository, workDir string) ([]string, error) {
	reader, err := git.New(git.Config{Dir: workDir})
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	commit, err := reader.Fetch(ctx, repository, "refs/heads/main", nil)
	if err != nil {
		return nil, err
	}
	defer commit.Close()
	modules, err := commit.List("modules")
	return slices.DeleteFunc(modules, func(name string) bool {
		return carried.IsOptionalProvider(strings.TrimSuffix(name, "-proxy")) || ownmodules.BuiltOnRequest(name)
	}), err
}

// Serve starts a temporary HTTP server that provides Git repositories and Go modules to the installer's
// builds. It stands in for the catalogue, which is not running yet, and listens on the address that the
// catalogue will use.
func Serve(ctx context.Context, l layout.Layout, address string) (stop func(), err error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return func() {}, nil // assume that the catalogue is serving this address, started by an earlier installer run
	}
	if err != nil {
		return nil, fmt.Errorf("start temporary Go module proxy: %w", err)
	}
	handler := &gitserve.Handler{Root: l.NodePath(layout.Repositories), Downloads: l.TempDir()}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	done := make(chan struct{})
	go func() { defer close(done); _ = server.Serve(listener) }()
	return func() { _ = server.Close(); <-done }, nil
}
