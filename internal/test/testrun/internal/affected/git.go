package affected

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// ChangedFiles returns the files of the checkout in dir that differ from its merge base with base, committed or not. A renamed
// file is listed under both names.
func ChangedFiles(ctx context.Context, dir, base string) ([]string, error) {
	mergeBase, err := git(ctx, dir, "merge-base", "--end-of-options", base, "HEAD")
	if err != nil {
		return nil, fmt.Errorf("find where this branch left %q; BASE= names another branch or commit: %w", base, err)
	}
	tracked, err := git(ctx, dir, "diff", "--name-only", "--no-renames", "-z", strings.TrimSpace(mergeBase), "--")
	if err != nil {
		return nil, err
	}
	untracked, err := git(ctx, dir, "ls-files", "--others", "--exclude-standard", "-z")
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(tracked+untracked, func(r rune) bool { return r == 0 }), nil
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return string(out), nil
}
