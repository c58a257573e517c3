package worktree

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing/filemode"
)

// Git runs a git command that only reads, and returns its output without the last line break.
func Git(ctx context.Context, dir string, args ...string) (string, error) {
	out, err := gitProgram{dir}.run(ctx, "", args...)
	return strings.TrimSuffix(out, "\n"), err
}

// gitProgram implements [repository] by running git in dir.
type gitProgram struct{ dir string }

func (g gitProgram) run(ctx context.Context, input string, args ...string) (string, error) {
	// The first option keeps git from refreshing the index. The others stop it from running programs that a repository names.
	safe := []string{"--no-optional-locks", "-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit", "-c", "log.showSignature=false"}
	git := exec.CommandContext(ctx, "git", append(safe, args...)...)
	git.Dir, git.Stdin = g.dir, strings.NewReader(input)
	out, err := git.Output()
	if failure, ran := errors.AsType[*exec.ExitError](err); ran {
		return "", fmt.Errorf("git %s in %s: %w: %s", args[0], g.dir, err, bytes.TrimSpace(failure.Stderr))
	}
	return string(out), err
}

// query returns a command's output, or "" if it fails.
func (g gitProgram) query(ctx context.Context, args ...string) string {
	out, _ := Git(ctx, g.dir, args...)
	return out
}

// records returns the output of a command with the option -z.
func (g gitProgram) records(ctx context.Context, input string, args ...string) ([]string, error) {
	out, err := g.run(ctx, input, args...)
	if out == "" {
		return nil, err
	}
	return strings.Split(strings.TrimSuffix(out, "\x00"), "\x00"), err
}

// readEntries runs ls-files or ls-tree. Both print the hash in the third column.
func (g gitProgram) readEntries(ctx context.Context, modeColumn int, args ...string) (map[string]storedFile, error) {
	records, err := g.records(ctx, "", args...)
	entries := make(map[string]storedFile, len(records))
	for _, record := range records {
		description, name, _ := strings.Cut(record, "\t")
		if columns := strings.Fields(description); len(columns) >= 3 {
			mode, _ := filemode.New(columns[modeColumn]) // git prints valid modes
			entries[path.Clean(name)] = storedFile{hash: columns[2], mode: mode, isSparse: columns[0] == "S"}
		}
	}
	return entries, err
}

func (g gitProgram) readIndex(ctx context.Context) (map[string]storedFile, error) {
	return g.readEntries(ctx, 1, "ls-files", "-z", "-t", "--stage", "--", ".")
}

func (g gitProgram) listUntracked(ctx context.Context) ([]string, error) {
	args := []string{"ls-files", "-z", "--others", "--exclude-standard"}
	for _, pattern := range alwaysIgnored {
		args = append(args, "--exclude="+pattern)
	}
	names, err := g.records(ctx, "", args...)
	for i := range names {
		names[i] = path.Clean(names[i]) // a nested repository ends in a slash
	}
	return names, err
}

func (g gitProgram) coreSetting(ctx context.Context, key string) string {
	return normalizeSetting(g.query(ctx, "config", "core."+key))
}

func normalizeSetting(value string) string {
	switch value = strings.ToLower(value); value {
	case "yes", "on", "1":
		return "true"
	case "no", "off", "0":
		return "false"
	}
	return value
}

func (g gitProgram) readAttributes(ctx context.Context, names []string) (map[string]attributes, error) {
	records, err := g.records(ctx, strings.Join(names, "\x00"), "check-attr", "-z", "--stdin", "text", "eol")
	all := map[string]attributes{}
	for r := range slices.Chunk(records, 6) { // the path, name and value of each attribute
		if len(r) == 6 {
			all[r[0]] = attributes{text: strings.TrimPrefix(r[2], "unspecified"), eol: r[5]}
		}
	}
	return all, err
}

func (g gitProgram) readBlob(ctx context.Context, hash string) ([]byte, error) {
	content, err := g.run(ctx, "", "cat-file", "blob", hash)
	return []byte(content), err
}

func (g gitProgram) readHead(ctx context.Context) (Checkout, map[string]storedFile, error) {
	fields := strings.SplitN(g.query(ctx, "log", "-1", "--encoding=UTF-8", "--format=%H%n%cI%n%an%n%s", "HEAD", "--"), "\n", 4)
	if len(fields) < 4 {
		return Checkout{}, nil, ctx.Err()
	}
	c := Checkout{Head: fields[0], Author: fields[2], Subject: fields[3]}
	c.At, _ = time.Parse(time.RFC3339, fields[1]) // git accepts impossible dates
	c.Base, c.Patch = g.describeBranch(ctx, c.Head)
	files, err := g.readEntries(ctx, 0, "ls-tree", "-r", "-z", c.Head)
	return c, files, err
}

func (g gitProgram) listChanged(ctx context.Context) ([]string, error) {
	records, err := g.records(ctx, "", "status", "--porcelain", "-z", "--no-renames", "--untracked-files=no", "--", ".")
	prefix := g.query(ctx, "rev-parse", "--show-prefix")
	for i, record := range records {
		records[i] = strings.TrimPrefix(record[len("XY "):], prefix)
	}
	return records, err
}

func (g gitProgram) headContains(ctx context.Context, commit string) bool {
	return g.contains(ctx, "HEAD", commit)
}

func (g gitProgram) contains(ctx context.Context, tip, commit string) bool {
	_, err := g.run(ctx, "", "merge-base", "--is-ancestor", commit, tip)
	return err == nil
}
