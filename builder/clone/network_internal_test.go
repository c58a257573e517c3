package clone

import "testing"

func TestIsGitHostOf(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		repository, server string
		want               bool
	}{
		{"https://git.example/app.git", "GIT.example:443", true},
		{"https://git.example/app.git", "git.example:80", false},
		{"https://git.example/app.git", "other.example:443", false},
		{"http://git.example/app.git", "git.example:443", true},
		{"git@git.example:app.git", "git.example:22", true},
		{"ssh://git@git.example:2222/app.git", "git.example:443", true},
		{"https://[2001:db8::1]:7407/app.git", "[2001:db8::1]:7407", true},
		{"https://[2001:db8::1]:7407/app.git", "[2001:db8::1]:443", false},
		{"/srv/app.git", ":443", false},
	} {
		if got := isGitHostOf(c.repository, c.server); got != c.want {
			t.Errorf("isGitHostOf(%s, %s) = %t, want %t", c.repository, c.server, got, c.want)
		}
	}
}
