package guards

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestQuickStartCommitsWithoutGitIdentity(t *testing.T) {
	t.Parallel()
	dir, home := t.TempDir(), t.TempDir()
	run := func(args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "GIT_CONFIG_NOSYSTEM=1"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	wantAuthor := func(want string) {
		t.Helper()
		run("scripts/git-identity", dir)
		run("git", "-C", dir, "commit", "--allow-empty", "-m", "Change the greeting")
		if got := run("git", "-C", dir, "log", "-1", "--format=%an <%ae>"); got != want {
			t.Errorf("author = %q, want %q", got, want)
		}
	}
	run("git", "init", dir)
	run("git", "config", "--global", "user.useConfigOnly", "true") // on some machines, git can guess an identity
	wantAuthor("you <you@localhost>")
	run("git", "config", "--global", "user.name", "Anna")
	run("git", "config", "--global", "user.email", "anna@example.org")
	wantAuthor("Anna <anna@example.org>")
}
