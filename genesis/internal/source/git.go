package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
)

// commitTree commits the files in workTree to the main branch of bareRepo. A new repository is created under
// a temporary name and then renamed, because git can neither use nor reinitialise a half-created repository.
func commitTree(ctx context.Context, workTree, bareRepo, commitDate, subject string) (string, error) {
	if files.Exists(filepath.Join(bareRepo, "HEAD")) {
		return commitToRepository(ctx, workTree, bareRepo, commitDate, subject)
	}
	part := bareRepo + ".part"
	if err := os.RemoveAll(part); err != nil {
		return "", err
	}
	if _, err := runGit(ctx, "", "init", "-q", "--bare", "--initial-branch=main", part); err != nil {
		return "", err
	}
	commit, err := commitToRepository(ctx, workTree, part, commitDate, subject)
	if err != nil {
		return "", errors.Join(err, os.RemoveAll(part))
	}
	return commit, os.Rename(part, bareRepo)
}

func commitToRepository(ctx context.Context, workTree, bareRepo, commitDate, subject string) (string, error) {
	index := filepath.Join(workTree, ".index")
	git := func(args ...string) (string, error) {
		env := []string{
			"GIT_DIR=" + bareRepo, "GIT_WORK_TREE=" + workTree, "GIT_INDEX_FILE=" + index,
			"GIT_AUTHOR_DATE=" + commitDate, "GIT_COMMITTER_DATE=" + commitDate,
		}
		return runGitWithEnv(ctx, env, workTree, args...)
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
	args := []string{"commit-tree", tree, "-m", subject}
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

// runGitWithEnv runs git with extra environment variables, ignoring the system and user Git configuration.
func runGitWithEnv(ctx context.Context, env []string, dir string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, "git", args...)
	command.Dir = dir
	command.Env = append([]string{
		"PATH=" + os.Getenv("PATH"), "HOME=/nonexistent", "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "LC_ALL=C",
		"GIT_AUTHOR_NAME=mesh", "GIT_AUTHOR_EMAIL=mesh@localhost", "GIT_COMMITTER_NAME=mesh", "GIT_COMMITTER_EMAIL=mesh@localhost",
	}, env...)
	out, err := command.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(exit.Stderr)))
		}
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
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
