package genesis

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/git"
)

// sourceTools returns the programs needed to import in.Source.
func (in *Installer) sourceTools() []string {
	switch {
	case strings.Contains(in.Source, "://"):
		return []string{"git"}
	case exists(filepath.Join(in.Source, "go.mod")):
		return []string{"git", "go"}
	}
	return nil
}

// fetchSource imports Mesh's source into the local repository that the catalogue will watch. The source is a
// checkout, a bare repository or a remote URL.
func (in *Installer) fetchSource(ctx context.Context) (string, error) {
	from := in.Source
	if strings.Contains(from, "://") {
		clone := in.layout().path("genesis", "source")
		if err := cloneSource(ctx, from, clone); err != nil {
			return "", err
		}
		from = clone
	}
	commit, err := in.importSource(ctx, from)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("commit %.12s in %s", commit, in.sourceURL()), nil
}

// checkSource checks that in.Source is a Mesh checkout or a repository. A remote URL is not contacted here.
func (in *Installer) checkSource() Check {
	if strings.Contains(in.Source, "://") {
		return okCheck("%s", in.Source)
	}
	dir, err := filepath.Abs(in.Source)
	if exists(filepath.Join(dir, "go.mod")) {
		if exists(filepath.Join(dir, "modules")) {
			return okCheck("%s", dir)
		}
	} else if err == nil {
		if _, err = git.Directory(dir); err == nil {
			return okCheck("%s", dir)
		}
	}
	return Check{
		Level: Fail, Message: dir + " is neither a Mesh checkout nor a Git repository",
		Fix: "run this from a Mesh checkout, or pass --source",
	}
}

// importSource assembles the source from a checkout, or copies an already assembled repository.
func (in *Installer) importSource(ctx context.Context, from string) (commit string, err error) {
	if exists(filepath.Join(from, "go.mod")) {
		var without []string
		if in.Foundation == FoundationProcesses {
			without = []string{brokerServer}
		}
		return AssembleSource(ctx, from, in.sourceDir(), without...)
	}
	bare, err := git.Directory(from)
	if err != nil {
		return "", fmt.Errorf("--source %s is neither a Mesh checkout nor a Git repository: %w", from, err)
	}
	return in.copySource(ctx, bare)
}

// copySource copies a repository's objects and then updates main. This order keeps the copy valid for
// concurrent readers.
func (in *Installer) copySource(ctx context.Context, bare string) (string, error) {
	reader, err := git.New(git.Config{Dir: in.layout().path("genesis", "fetch")})
	if err != nil {
		return "", err
	}
	defer reader.Close()
	head, err := reader.LsRemote(ctx, bare, "refs/heads/main", nil)
	if err != nil {
		return "", err
	}
	to := in.sourceDir()
	if err := copyChangedFiles(filepath.Join(bare, "objects"), filepath.Join(to, "objects")); err != nil {
		return "", fmt.Errorf("copy %s: %w", bare, err)
	}
	if err := os.MkdirAll(filepath.Join(to, "refs", "heads"), 0o755); err != nil {
		return "", err
	}
	for name, text := range map[string]string{
		"HEAD": "ref: refs/heads/main\n", "config": "[core]\n\trepositoryformatversion = 0\n\tbare = true\n",
	} {
		if !exists(filepath.Join(to, name)) {
			if err := os.WriteFile(filepath.Join(to, name), []byte(text), 0o644); err != nil {
				return "", err
			}
		}
	}
	return head.Commit, writeFile(filepath.Join(to, "refs", "heads", "main"), []byte(head.Commit+"\n"), 0o644)
}

// copyChangedFiles atomically copies each file that is missing or different in to. Comparing contents repairs
// files that came from a damaged or incomplete source.
func copyChangedFiles(from, to string) error {
	return mirrorTree(from, to, func(path, target string, _ fs.DirEntry) error {
		if same, err := sameContent(path, target); same || err != nil {
			return err
		}
		part := target + ".part"
		if err := copyFile(path, part); err != nil {
			return err
		}
		return os.Rename(part, target)
	})
}

// sameContent reports whether two files have the same content. The second may be missing.
func sameContent(path, other string) (bool, error) {
	if !exists(other) {
		return false, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	otherText, err := os.ReadFile(other)
	return bytes.Equal(text, otherText), err
}

// cloneSource replaces dir with a fresh clone of address.
func cloneSource(ctx context.Context, address, dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if _, err := runGit(ctx, "", "clone", "--quiet", "--", address, dir); err != nil {
		return fmt.Errorf("clone Mesh source: %w", err)
	}
	_, err := runGit(ctx, dir, "checkout", "--quiet", "-B", "main") // the remote's default branch may have another name
	return err
}
