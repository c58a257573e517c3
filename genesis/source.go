package genesis

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// AssembleSource commits a self-contained copy of each module of a Mesh checkout to the bare repository,
// under modules/<name>, and returns the head commit.
//
// A module is built only from files under its own path, but the controller, catalogue and builder share one
// Go module. So each Go bundle without a go.mod gets a copy of go.mod, go.sum and exactly the packages that
// it imports. A module's tree then changes only when one of its inputs does, and the usual rule decides
// whether it is behind. See docs/design/source-tree.md.
//
// Modules listed in without are omitted. A process foundation does not need its servers' modules, and their
// base images may be unavailable.
//
// An unchanged checkout adds no commit. The first commit is reproducible, because it uses the checkout's
// commit time.
func AssembleSource(ctx context.Context, checkout, bare string, without ...string) (string, error) {
	bare, err := filepath.Abs(bare)
	if err != nil {
		return "", err
	}
	work, err := os.MkdirTemp("", "mesh-source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	entries, err := os.ReadDir(filepath.Join(checkout, "modules"))
	if err != nil {
		return "", fmt.Errorf("assemble source: %s is not a Mesh checkout: %w", checkout, err)
	}
	var programs []program
	for _, entry := range entries {
		dir := filepath.Join("modules", entry.Name())
		if !entry.IsDir() || slices.Contains(without, entry.Name()) || !exists(filepath.Join(checkout, dir, "module.json")) {
			continue
		}
		found, err := assembleModule(checkout, dir, work)
		if err != nil {
			return "", fmt.Errorf("assemble module %s: %w", entry.Name(), err)
		}
		programs = append(programs, found...)
	}
	if err := copyPrograms(ctx, checkout, programs); err != nil {
		return "", fmt.Errorf("assemble source: %w", err)
	}
	when, err := runGit(ctx, checkout, "log", "-1", "--format=%cI")
	if err != nil {
		when = time.Now().Format(time.RFC3339) // not a Git checkout, such as an unpacked archive
	}
	return commitTree(ctx, work, bare, when)
}

// program is a main package, such as ./cmd/x, and the directory that its sources are copied to.
type program struct{ name, to string }

// assembleModule copies a module's directory, and returns the programs whose sources must still be copied
// into it.
func assembleModule(checkout, dir, work string) ([]program, error) {
	if err := copyTree(filepath.Join(checkout, dir), filepath.Join(work, dir)); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(checkout, dir, "module.json"))
	if err != nil {
		return nil, err
	}
	module, err := schema.ParseModule(filepath.Join(dir, "module.json"), text)
	if err != nil {
		return nil, err
	}
	var programs []program
	for _, artifact := range module.Artifacts {
		at := filepath.Join(work, dir, artifact.Path)
		if artifact.Kind == schema.KindBundle && artifact.Language == "go" && !exists(filepath.Join(at, "go.mod")) {
			programs = append(programs, program{artifact.Package, at})
		}
	}
	return programs, nil
}

// goPackage is one package in the output of go list -json.
type goPackage struct {
	ImportPath, Dir           string
	GoFiles, EmbedFiles, Deps []string
	Module                    *struct{ Main bool }
}

// copyPrograms copies the source files of each program. It runs go list once for all programs, which is as
// fast as for one.
func copyPrograms(ctx context.Context, checkout string, programs []program) error {
	if len(programs) == 0 {
		return nil
	}
	root, err := filepath.EvalSymlinks(checkout)
	if err != nil {
		return err
	}
	packages, err := listPackages(ctx, checkout, programs)
	if err != nil {
		return err
	}
	for _, program := range programs {
		files := []string{filepath.Join(checkout, "go.mod"), filepath.Join(checkout, "go.sum"), filepath.Join(checkout, "LICENSE")}
		for _, main := range packages {
			if at, err := relativeTo(main.Dir, checkout, root); err != nil || at != filepath.Clean(program.name) {
				continue
			}
			for _, name := range append(main.Deps, main.ImportPath) {
				for _, file := range slices.Concat(packages[name].GoFiles, packages[name].EmbedFiles) {
					files = append(files, filepath.Join(packages[name].Dir, file))
				}
			}
		}
		for _, file := range files {
			relative, err := relativeTo(file, checkout, root)
			if err != nil {
				return err
			}
			if err := copyFile(file, filepath.Join(program.to, relative)); err != nil {
				return err
			}
		}
	}
	return nil
}

// listPackages returns the checkout's packages that the programs depend on, by import path.
func listPackages(ctx context.Context, checkout string, programs []program) (map[string]goPackage, error) {
	args := []string{"list", "-deps", "-json=ImportPath,Dir,GoFiles,EmbedFiles,Deps,Module"}
	for _, program := range programs {
		args = append(args, program.name)
	}
	list := exec.CommandContext(ctx, "go", args...)
	list.Dir = checkout
	list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-mod=readonly -buildvcs=false")
	var stderr bytes.Buffer
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	packages := map[string]goPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var found goPackage
		if err := decoder.Decode(&found); err != nil {
			return nil, err
		}
		if found.Module != nil && found.Module.Main {
			packages[found.ImportPath] = found
		}
	}
	return packages, nil
}

func relativeTo(file string, roots ...string) (string, error) {
	for _, root := range roots {
		if absolute, err := filepath.Abs(root); err == nil {
			root = absolute
		}
		if absolute, err := filepath.Abs(file); err == nil {
			file = absolute
		}
		if relative, err := filepath.Rel(root, file); err == nil && filepath.IsLocal(relative) {
			return relative, nil
		}
	}
	return "", fmt.Errorf("%s is outside the checkout", file)
}

// mirrorTree recreates the directories of from under to, and calls visit with each file's source and target
// path.
func mirrorTree(from, to string, visit func(path, target string, entry fs.DirEntry) error) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, relative)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o755)
		}
		return visit(path, target, entry)
	})
}

func copyTree(from, to string) error {
	return mirrorTree(from, to, func(path, target string, entry fs.DirEntry) error {
		if entry.Type()&fs.ModeSymlink == 0 {
			return copyFile(path, target)
		}
		link, err := os.Readlink(path)
		if err != nil {
			return err
		}
		return os.Symlink(link, target)
	})
}

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	mode := os.FileMode(0o644)
	if info.Mode()&0o111 != 0 {
		mode = 0o755
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, text, mode)
}

// commitTree commits the files in work to main in bare. A new repository is created atomically, because git
// can neither use nor reinitialise a partial one.
func commitTree(ctx context.Context, work, bare, when string) (string, error) {
	if exists(filepath.Join(bare, "HEAD")) {
		return commitInto(ctx, work, bare, when)
	}
	part := bare + ".part"
	if err := os.RemoveAll(part); err != nil {
		return "", err
	}
	if _, err := runGit(ctx, "", "init", "-q", "--bare", "--initial-branch=main", part); err != nil {
		return "", err
	}
	commit, err := commitInto(ctx, work, part, when)
	if err != nil {
		return "", errors.Join(err, os.RemoveAll(part))
	}
	return commit, os.Rename(part, bare)
}

func commitInto(ctx context.Context, work, bare, when string) (string, error) {
	index := filepath.Join(work, ".index")
	git := func(args ...string) (string, error) {
		env := []string{"GIT_DIR=" + bare, "GIT_WORK_TREE=" + work, "GIT_INDEX_FILE=" + index, "GIT_AUTHOR_DATE=" + when, "GIT_COMMITTER_DATE=" + when}
		return runGitWithEnv(ctx, env, work, args...)
	}
	if _, err := git("add", "--force", "--all", "modules"); err != nil {
		return "", err
	}
	tree, err := git("write-tree")
	if err != nil {
		return "", err
	}
	head, headErr := git("rev-parse", "--verify", "-q", "refs/heads/main^{commit}")
	if headErr == nil {
		if current, err := git("rev-parse", head+"^{tree}"); err == nil && current == tree {
			return head, nil
		}
	}
	args := []string{"commit-tree", tree, "-m", "The mesh's own modules"}
	if headErr == nil {
		args = append(args, "-p", head)
	}
	commit, err := git(args...)
	if err != nil {
		return "", err
	}
	_, err = git("update-ref", "refs/heads/main", commit)
	return commit, err
}

func runGit(ctx context.Context, dir string, args ...string) (string, error) {
	return runGitWithEnv(ctx, nil, dir, args...)
}

// runGitWithEnv runs git with extra variables, ignoring the system and user configuration.
func runGitWithEnv(ctx context.Context, env []string, dir string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, "git", args...)
	command.Dir = dir
	command.Env = append([]string{
		"PATH=" + os.Getenv("PATH"), "HOME=/nonexistent", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "LC_ALL=C",
		"GIT_AUTHOR_NAME=mesh", "GIT_AUTHOR_EMAIL=mesh@localhost", "GIT_COMMITTER_NAME=mesh", "GIT_COMMITTER_EMAIL=mesh@localhost",
	}, env...)
	out, err := command.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(exit.Stderr)))
		}
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}
