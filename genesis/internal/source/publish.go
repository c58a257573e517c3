package source

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/schema"
)

const mainBranch = "refs/heads/main"

// Publish pushes the installation's source to an external repository, and returns its head commit. It never
// rewrites the repository's history: if that has diverged, the source becomes a new commit on top.
func Publish(ctx context.Context, l layout.Layout, remote schema.Credential) (string, error) {
	git := func(args ...string) (string, error) {
		return runGitWithEnv(ctx, append(remoteEnvironment(remote), "GIT_DIR="+l.SourceDir()), "", args...)
	}
	commit, err := git("rev-parse", mainBranch)
	if err != nil {
		return "", err
	}
	// A server may create the repository at the first push. Any other failure repeats in the push.
	if head, _ := RemoteHead(ctx, remote); head != "" {
		if _, err := git("fetch", "--quiet", "--", remote.URL, mainBranch); err != nil {
			return "", fmt.Errorf("fetch %s: %w", remote.URL, err)
		}
		if commit, err = commitOnTop(git, head, commit); err != nil {
			return "", fmt.Errorf("update %s: %w", remote.URL, err)
		}
	}
	if _, err := git("push", "--quiet", "--", remote.URL, commit+":"+mainBranch); err != nil {
		return "", fmt.Errorf("push Mesh's source to %s: %w", remote.URL, err)
	}
	_, err = git("update-ref", mainBranch, commit)
	return commit, err
}

// commitOnTop returns head or a descendant of it that has the files of commit.
func commitOnTop(git func(...string) (string, error), head, commit string) (string, error) {
	if _, err := git("merge-base", "--is-ancestor", head, commit); err == nil {
		return commit, nil
	}
	if _, err := git("diff-tree", "--quiet", head, commit); err == nil {
		return head, nil
	}
	top, err := git("ls-tree", "--name-only", head)
	if err != nil {
		return "", err
	}
	if _, err := git("cat-file", "-e", head+":modules/controller/module.json"); err != nil || top != "modules" {
		return "", errors.New("its branch main has other content than Mesh's modules: pass an empty repository with --source-repository")
	}
	subject, err := git("log", "-1", "--format=%s", commit) // it names the release
	if err != nil {
		return "", err
	}
	return git("commit-tree", commit+"^{tree}", "-p", head, "-m", subject)
}

// RemoteHead returns the commit of an external repository's main branch, or "" if it has none.
func RemoteHead(ctx context.Context, remote schema.Credential) (string, error) {
	out, err := runGitWithEnv(ctx, remoteEnvironment(remote), "/", "ls-remote", "--", remote.URL, mainBranch)
	commit, _, _ := strings.Cut(out, "\t")
	return commit, err
}

// remoteEnvironment gives git this machine's proxy and CAs, and the token. The token is not an argument,
// which other users could read.
func remoteEnvironment(remote schema.Credential) []string {
	env := []string{"GIT_TERMINAL_PROMPT=0", "GIT_HTTP_LOW_SPEED_LIMIT=1", "GIT_HTTP_LOW_SPEED_TIME=120"}
	for _, name := range []string{"http_proxy", "https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY"} {
		if value := os.Getenv(name); value != "" {
			env = append(env, name+"="+value)
		}
	}
	if bundle := os.Getenv("SSL_CERT_FILE"); bundle != "" {
		env = append(env, "GIT_SSL_CAINFO="+bundle)
	}
	if remote.Password == "" {
		return env
	}
	login := base64.StdEncoding.EncodeToString([]byte(cmp.Or(remote.User, "git") + ":" + remote.Password))
	return append(env, "GIT_CONFIG_COUNT=2",
		"GIT_CONFIG_KEY_0=http.extraHeader", "GIT_CONFIG_VALUE_0=Authorization: Basic "+login,
		"GIT_CONFIG_KEY_1=http.followRedirects", "GIT_CONFIG_VALUE_1=false") // the header would follow a redirect to another host
}
