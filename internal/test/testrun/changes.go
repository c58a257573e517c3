package main

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// groupForChange chooses the long group for the commits since base. Without a base, it takes the commits that the
// upstream branch lacks, or else the last commit. The number of commits drives the rotation, so rerunning CI on a
// commit runs the same group.
func groupForChange(ctx context.Context, dir, base string) (string, error) {
	git := func(args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, "git", args...)
		var stderr strings.Builder
		cmd.Dir, cmd.Stderr = dir, &stderr
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("choose a group: %s: %w: %s", cmd, err, strings.TrimSpace(stderr.String()))
		}
		return strings.TrimSpace(string(out)), nil
	}
	commits := "HEAD^!"
	if base != "" {
		commits = base + "..HEAD"
	} else if ahead, _ := git("rev-list", "@{upstream}..HEAD"); ahead != "" { // fails without an upstream
		commits = "@{upstream}..HEAD"
	}
	changed, err := git("log", "--format=", "--name-only", "--end-of-options", commits, "--")
	if err != nil {
		return "", err
	}
	count, err := git("rev-list", "--count", "HEAD")
	if err != nil {
		return "", err
	}
	turn, err := strconv.Atoi(count)
	return chooseLongGroup(strings.Split(changed, "\n"), turn), err
}
