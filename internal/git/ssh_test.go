package git_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// newerKey is a line of ssh-keyscan with a type of key that the client does not know.
const newerKey = "example.org ssh-mldsa87-p384 AAAAEHNzaC1tbGRzYTg3LXAzODQAAAABAA=="

func TestSSHAuthenticationAndHostKeyPinning(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("file", "x")
	first := repo.Commit("first")
	repo.Run("tag", "--annotate", "--message", "one", "v1")
	repo.Write("file", "y")
	second := repo.Commit("second")
	server := testenv.GitSSH(t, filepath.Dir(repo.Bare))
	c := newClient(t, git.Config{})
	url := server.URL("repo.git")
	for ref, want := range map[string]git.Head{
		"":     {Ref: "refs/heads/main", Commit: second},
		"v1":   {Ref: "refs/tags/v1", Commit: first}, // over SSH, the client must fetch an annotated tag by the tag's hash, not the commit's
		first:  {Ref: "refs/tags/v1", Commit: first},
		second: {Ref: "refs/heads/main", Commit: second},
	} {
		commit, err := c.Fetch(t.Context(), url, ref, server.Credential())
		if err != nil || commit.Head != want {
			t.Fatalf("%q: %+v, %v, want %+v", ref, commit, err, want)
		}
		if err := commit.Close(); err != nil {
			t.Error(err)
		}
	}
	lsRemote := func(url string, change func(*git.Credential)) error {
		credential := server.Credential()
		change(credential)
		_, err := c.LsRemote(t.Context(), url, "", credential)
		return err
	}
	other := testenv.GitSSH(t, t.TempDir())
	for name, x := range map[string]struct {
		url    string
		want   git.Reason
		change func(*git.Credential)
	}{
		"second host key":     {url, "", func(c *git.Credential) { c.HostKeys = server.HostKeys[1:] }},
		"both host keys":      {url, "", func(c *git.Credential) { c.HostKeys = server.HostKeys }},
		"line of known_hosts": {url, "", func(c *git.Credential) { c.HostKeys = []string{"example.org " + server.HostKeys[0]} }},
		"also a newer type":   {url, "", func(c *git.Credential) { c.HostKeys = []string{newerKey, server.HostKeys[0]} }},
		"only a newer type":   {url, git.HostKeyUnknown, func(c *git.Credential) { c.HostKeys = []string{newerKey} }},
		"other host key":      {url, git.HostKeyUnknown, func(c *git.Credential) { c.HostKeys = other.HostKeys }},
		"no host key":         {url, git.HostKeyUnknown, func(c *git.Credential) { c.HostKeys = nil }},
		"unreadable host key": {url, git.HostKeyUnknown, func(c *git.Credential) { c.HostKeys = []string{"x"} }},
		"other private key":   {url, git.AuthenticationFailed, func(c *git.Credential) { c.PrivateKey = other.Credential().PrivateKey }},
		"no private key":      {url, git.AuthenticationFailed, func(c *git.Credential) { c.PrivateKey = "" }},
		"unreadable key":      {url, git.AuthenticationFailed, func(c *git.Credential) { c.PrivateKey = "x" }},
		"other user":          {url, git.AuthenticationFailed, func(c *git.Credential) { c.User = "unknown" }},
		"no such repository":  {server.URL("none.git"), git.RepositoryNotFound, func(*git.Credential) {}},
		"quotes in the path":  {server.URL("it's.git"), git.RepositoryNotFound, func(*git.Credential) {}},
		"closed port":         {"ssh://git@127.0.0.1:1/x", git.Unreachable, func(*git.Credential) {}},
		"not an ssh server": {"ssh://git@" + strings.TrimPrefix(strings.Split(repo.URL(), "/repo")[0], "http://") + "/x", git.Unreachable,
			func(*git.Credential) {}},
	} {
		if err := lsRemote(x.url, x.change); git.ReasonOf(err) != x.want {
			t.Errorf("%s: %v, want %q", name, err, x.want)
		}
	}
}
